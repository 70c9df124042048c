package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// Freeze blocks all keys for a merge, until Reopen. The node calls it after Shut has succeeded for the
// whole span, and when a frozen replica begins to lead (rules X12, X13).
func (p *Partition) Freeze() {
	l := p.lead
	l.barrier.phase, l.barrier.keys, l.barrier.frozen = barrierShut, l.desc.Span, true
}

// CalledKey returns a key of the participant to which the Stage or Resolve request with the given
// token is addressed, or nil. These requests contain no key by which to trace a merged partition.
func (p *Partition) CalledKey(token uint64) kv.Key {
	if p.lead == nil {
		return nil
	}
	return p.lead.distributed.calledKey(token)
}

func (ds *distributed) calledKey(token uint64) kv.Key {
	var participants []mvcc.Participant
	call := ds.remote.byToken[token]
	switch by := call.by.(type) {
	case *record:
		participants = by.participants
	case *recovery:
		participants = by.participants
	case stagePart:
		participants = distributedOf(by.c).participants
	default:
		return nil
	}
	return participants[call.i].Span.Start
}
