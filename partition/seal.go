package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/limits"
)

// sealPhase is the progress of sealing a partition, which closes it to new work because its
// keyspace is being dropped (docs/design/drops.md).
type sealPhase uint8

const (
	unsealed     sealPhase = iota
	sealProposed           // this leader rejects new work
	sealDurable            // all later leaders will reject new work too
)

// Seal permanently closes the partition to new work. It reports whether the partition is drained,
// which means that the seal is durable and no commit, lock or record remains (rules Q2, Q3). The
// node calls it repeatedly until then.
//
// generation is the descriptor generation known to the core. The partition is sealed only if that
// generation is current, because otherwise the core would not wait for a half that was split off
// (rule Q4).
func (p *Partition) Seal(generation kv.Generation) (drained bool) {
	l := p.lead
	if l == nil || l.restoring {
		return false
	}
	if l.seal == unsealed && l.barrier.phase != barrierShut && l.desc.Generation == generation {
		l.seal = sealProposed
		l.proposals.Add(sealEntry{l.services})
	}
	return l.seal == sealDurable && l.describeInFlight(l.desc.Span) == ""
}

// Sealed reports whether this replica leads the partition, and knows that its seal is committed.
func (p *Partition) Sealed() bool { return p.lead != nil && p.lead.seal == sealDurable }

// sealEntry is the command that seals a partition.
type sealEntry struct{ in *services }

func (sealEntry) EncodedLen() int { return 1 }

func (sealEntry) Append(dst []byte) []byte { return append(dst, byte(command.KindSeal)) }

func (sealEntry) Taken() {}

func (e sealEntry) Committed() bool {
	e.in.seal = sealDurable
	return false
}

func (sealEntry) Applied() {}

func (s *services) sealed() *kv.Error { return limits.Sealed(s.desc) }
