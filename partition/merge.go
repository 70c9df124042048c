package partition

import "github.com/kvd-db/kvd/kv"

// Freeze blocks all keys for a merge, until Reopen. The node calls it after Shut has succeeded for
// the whole span, and when a frozen replica begins to lead (rules X12, X13).
func (p *Partition) Freeze() {
	l := p.lead
	l.barrier.phase = barrierShut
	l.barrier.keys = l.desc.Span
	l.barrier.frozen = true
}

// CalledKey returns a key of the participant to which the Stage or Resolve request with the given
// token is addressed, or nil. These requests contain no key by which to trace a merged partition.
func (p *Partition) CalledKey(token uint64) kv.Key {
	if p.lead == nil {
		return nil
	}
	return p.lead.distributed.calledKey(token)
}
