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
	return l.drained()
}

func (l *leader) drained() bool {
	return l.seal == sealDurable && l.describeInFlight(l.desc.Span) == ""
}

// Retire seals a partition of the expiry index of cluster version 12. Unlike that of a dropped keyspace, it
// serves reads again once it is drained. Their results are then final (rule T32).
func (p *Partition) Retire() {
	if l := p.lead; l != nil {
		l.retired = true
		p.Seal(l.desc.Generation)
	}
}

func (s *services) retiring() *kv.Error {
	e := kv.Errorf(kv.Unavailable, "partition %d of the expiry index is being closed to writes", s.id).
		WithRemedy("; try again")
	e.Partition = s.id
	return e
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

func (s *services) sealed() *kv.Error {
	switch {
	case !s.retired:
		return limits.Sealed(s.desc)
	case s.seal == sealDurable:
		return kv.RetiredIndex()
	}
	return s.retiring()
}
