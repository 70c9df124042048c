package partition

import (
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// Partition is the part of one replica that decides: while its node leads the partition's
// group it admits requests, evaluates them, and proposes commands. It belongs to the node's
// loop.
type Partition struct {
	id    kv.PartitionID
	opts  Options
	sink  Sink
	lead  *leader                        // nil while the node does not lead
	layer func(*leader) distributedLayer // what its leaders have to do with others

	// tokens counts the draws ever asked for, so that no answer is taken for that to a draw
	// of another term (rule A5).
	tokens uint64
	// calling counts the calls to other partitions in the same way.
	callTokens uint64
}

// newPartition makes a partition that does not lead.
func newPartition(id kv.PartitionID, opts Options, sink Sink, layer func(*leader) distributedLayer) *Partition {
	opts.setDefaults()
	return &Partition{id: id, opts: opts, sink: sink, layer: layer}
}

// ID is the partition's number.
func (p *Partition) ID() kv.PartitionID { return p.id }

// Leading reports whether requests are served, and in which term.
func (p *Partition) Leading() (kv.Term, bool) {
	if p.lead == nil {
		return 0, false
	}
	return p.lead.term, true
}

// Lead begins to serve in a term. The arguments are the applied state at the moment when an
// entry of the term itself is applied (rule A6): before that the node refuses requests. desc
// must not be changed afterwards.
func (p *Partition) Lead(term kv.Term, desc *kv.Descriptor, gc, horizon kv.Timestamp) {
	invariant.Check(p.lead == nil, "partition %d begins to lead once per term", p.id)
	s := newServices(p, term, desc)
	s.retained.applied(gc, horizon)
	l := &leader{services: s}
	l.commits = commits{services: s, outcomes: &l.outcomes, reads: &l.reads, feeds: &l.feeds}
	l.reads = reads{services: s, claims: &l.claims, feeds: &l.feeds}
	l.feeds = feeds{services: s, reads: &l.reads}
	l.intents = intents{services: s, claims: &l.claims}
	l.outcomes = outcomes{services: s, commits: &l.commits, reads: &l.reads}
	l.claims = claims{services: s, reads: &l.reads}
	s.distributed = p.layer(l)
	p.lead = l
	s.distributed.restore()
}

// Unlead discards all volatile state (rule A5) and answers what waits: NotLeader where
// nothing was done, Ambiguous for what is proposed. leader and term are what the node knows.
func (p *Partition) Unlead(leader kv.NodeID, term kv.Term) {
	l := p.lead
	if l == nil {
		return
	}
	p.lead = nil
	l.requests.Depose(leader, term)
}

// Request admits a request; it is answered by one Reply or by a serving task. The request
// is not changed, and must not be changed by others until then.
func (p *Partition) Request(id RequestID, req *kv.Request) {
	l := p.lead
	if l == nil {
		p.sink.Reply(id, nil, p.notLeader(0, 0))
		return
	}
	if l.full() {
		p.sink.Reply(id, nil, l.overloaded("requests without answer", p.opts.RequestsMax))
		return
	}
	if l.restoring || l.mustPark(req) {
		l.park(id, req)
		return
	}
	l.admit(id, req)
	l.run()
}

// Cancel says that nobody waits for a request any more: no answer follows. A commit that is
// not proposed and for which no other copy waits is marked aborted; a proposed one goes on.
func (p *Partition) Cancel(id RequestID) {
	l := p.lead
	if l != nil && l.requests.Cancel(id) {
		l.run()
	}
}

// Drawn brings the answer to a draw.
func (p *Partition) Drawn(token uint64, ts kv.Timestamp) {
	l := p.lead
	if l == nil {
		return
	}
	l.timestamps.answered = true // of one that was given up, too: it was drawn in this term
	if d := l.timestamps.take(token); d != nil {
		d.drawn(ts)
		l.run()
	}
}

// ReadDone brings the result of a task that does not serve. One of another term concerns
// nobody (rule A5).
func (p *Partition) ReadDone(t *view.Task, r *view.Result) {
	l := p.lead
	if l == nil || t.Term != l.term {
		return
	}
	if e, ok := t.Owner.(evaluator); ok {
		e.evaluated(t, r)
		l.run()
	}
}

// Answered brings the answer to a call.
func (p *Partition) Answered(token uint64, resp *kv.Response, err *kv.Error) {
	if l := p.lead; l != nil && l.distributed.answered(token, resp, err) {
		l.run()
	}
}

// TakeProposal is the data of the next entry of the log, of at most maxBytes, or of one command if that alone is larger; nil if nothing
// is queued. From now on the entry counts as proposed; it must reach the log, in this order, or the node must stop leading.
func (p *Partition) TakeProposal(maxBytes int) []byte {
	if p.lead == nil {
		return nil
	}
	return p.lead.proposals.Take(maxBytes)
}

// Committed says that the next entry of those taken, in order, is committed under an index. Its
// commits are answered now, before they are applied (rule C6), since reads await them until then. It reports
// whether somebody waits until the entry is applied; if not, that is in no hurry before Sink.Hasten.
func (p *Partition) Committed(term kv.Term, index kv.LogIndex) (waits bool) {
	l := p.lead
	if l == nil || term != l.term {
		return true
	}
	waits = l.proposals.Commit(index)
	l.run()
	return waits
}

// Applied says that everything up to index is in the engine of this node, with the GC threshold and
// the outcome horizon that are in force then. Entries are Committed before.
func (p *Partition) Applied(index kv.LogIndex, gc, horizon kv.Timestamp) {
	l := p.lead
	if l == nil {
		return
	}
	l.retained.applied(gc, horizon)
	l.proposals.Apply(index)
	l.run()
}

// SetDescriptor replaces the descriptor once a new one is applied.
func (p *Partition) SetDescriptor(d *kv.Descriptor) {
	if p.lead != nil {
		p.lead.desc = d
	}
}

// Tick moves the window of the seen set forward (rule I6) and ends what waited too long. It
// is called every 100 ms or so.
func (p *Partition) Tick() {
	l := p.lead
	if l == nil {
		return
	}
	if w := p.sink.Heard().UnixMillis() - p.opts.SeenWindow.Milliseconds(); w > 0 {
		l.seen.Slide(kv.MakeTimestamp(w, 0))
	}
	l.requests.Expire(p.sink.Now().Add(-p.opts.WaitMax))
	l.distributed.tick()
	l.claims.tick()
	l.feeds.tick()
	l.run()
	l.proposals.FlushDeferred()
}

// Inflight is what is queued or proposed and not yet applied.
func (p *Partition) Inflight() (commands, bytes int) {
	if p.lead == nil {
		return 0, 0
	}
	return p.lead.proposals.InFlight()
}

// Waiting is the number of requests that wait for an answer here, and of transactions over several
// partitions that are not at their end, and of claims.
func (p *Partition) Waiting() int {
	if p.lead == nil {
		return 0
	}
	return p.lead.requests.Len() + p.lead.distributed.len() + p.lead.claims.begun.Len()
}

func (p *Partition) notLeader(leader kv.NodeID, term kv.Term) *kv.Error {
	e := kv.Errorf(kv.NotLeader, "this node does not lead partition %d: ask its leader", p.id)
	e.Partition, e.Leader, e.Term = p.id, leader, term
	return e
}
