package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// sealPhase is how far a partition is closed to new work because its keyspace is being dropped
// (docs/design/drops.md).
type sealPhase uint8

const (
	unsealed     sealPhase = iota
	sealProposed           // this leader refuses new work
	sealDurable            // and so will every later one
)

// Seal closes the partition to new work for good, and reports whether it is drained: the seal is
// durable and no commit, lock or record is left (rules Q2, Q3). It is called until then.
//
// generation is that of the core's descriptor. The partition is sealed only if the core knows its
// present span, since otherwise the core would not wait for a half that was split off (rule Q4).
func (p *Partition) Seal(generation kv.Generation) (drained bool) {
	l := p.lead
	if l == nil || l.restoring {
		return false
	}
	if l.gate.seal == unsealed && l.gate.phase != gateShut && l.desc.Generation == generation {
		l.gate.seal = sealProposed
		l.proposals.Add(sealEntry{&l.gate})
	}
	return l.gate.seal == sealDurable && l.describeInFlight(l.desc.Span) == ""
}

// sealEntry is the command that seals a partition.
type sealEntry struct{ gate *gate }

func (sealEntry) EncodedLen() int { return 1 }

func (sealEntry) Append(dst []byte) []byte { return append(dst, byte(command.KindSeal)) }

func (sealEntry) Taken() {}

func (e sealEntry) Committed() bool {
	e.gate.seal = sealDurable
	return false
}

func (sealEntry) Applied() {}

// sealed refuses a request to a sealed partition. The kind makes a client refresh its map, and the
// key keeps a coordinator from looking for the partition on other nodes.
func (s *services) sealed() *kv.Error {
	e := kv.Errorf(kv.WrongPartition, "the keyspace of partition %d has been dropped: nothing was done", s.id)
	e.Partition, e.Key = s.id, s.desc.Span.Start
	return e
}
