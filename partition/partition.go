package partition

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// Partition is the decision-making part of a replica. While its node leads the partition's Raft
// group, it admits requests, evaluates them and proposes commands. Only the node's event loop may
// use it.
type Partition struct {
	id    kv.PartitionID
	opts  Options
	sink  Sink
	lead  *leader                        // nil unless this node is the leader
	layer func(*leader) distributedLayer // creates a leader's multi-partition layer

	// tokens counts timestamp requests across all terms, so that a response cannot be matched to a
	// request from another term (rule A5).
	tokens uint64
	// callTokens counts calls to other partitions, for the same reason.
	callTokens uint64
}

// newPartition returns a Partition that is not the leader yet.
func newPartition(id kv.PartitionID, opts Options, sink Sink, layer func(*leader) distributedLayer) *Partition {
	opts.setDefaults()
	return &Partition{id: id, opts: opts, sink: sink, layer: layer}
}

// ID returns the partition's ID.
func (p *Partition) ID() kv.PartitionID { return p.id }

// Leading returns the current term and true if this replica is serving requests as the leader.
func (p *Partition) Leading() (kv.Term, bool) {
	if p.lead == nil {
		return 0, false
	}
	return p.lead.term, true
}

// Lead starts serving requests in a term. The node calls it once an entry of that term is applied,
// and rejects requests until then (rule A6). desc, gc and horizon are the applied state at that
// moment. The caller must not modify desc afterwards.
func (p *Partition) Lead(term kv.Term, desc *kv.Descriptor, gc, horizon kv.Timestamp) {
	invariant.Check(p.lead == nil, "partition %d must not start leading twice in one term", p.id)
	s := newServices(p, term, desc)
	s.retained.applied(gc, horizon)
	l := &leader{services: s}
	l.commits = commits{services: s, outcomes: &l.outcomes, reads: &l.reads, feeds: &l.feeds}
	l.reads = reads{services: s, claims: &l.claims, feeds: &l.feeds, sweeper: &l.sweeper}
	l.feeds = feeds{services: s, reads: &l.reads}
	l.intents = intents{services: s, claims: &l.claims, sweeper: &l.sweeper}
	l.sweeper = newSweeper(s, &l.feeds)
	l.outcomes = outcomes{services: s, commits: &l.commits, reads: &l.reads}
	l.claims = claims{services: s, reads: &l.reads, byAge: map[kv.Age][]*claim{}}
	s.distributed = p.layer(l)
	p.lead = l
	s.distributed.restore()
}

// EndLeadership discards all volatile state (rule A5) and fails the waiting requests: with
// Ambiguous if a commit was already proposed, and with NotLeader otherwise. leader and term are the
// node's best knowledge of the new leader.
func (p *Partition) EndLeadership(leader kv.NodeID, term kv.Term) {
	l := p.lead
	if l == nil {
		return
	}
	p.lead = nil
	l.sweeper.schedule.clear()
	l.requests.Depose(leader, term)
}

// Request admits a request. The response is delivered either by one Sink.Reply, or by the node
// after it runs a view.Task with Serve set. The partition does not modify req, and the caller must
// not modify it before the response.
func (p *Partition) Request(id RequestID, req *kv.Request) {
	l := p.lead
	if l == nil {
		p.sink.Reply(id, nil, p.notLeader(0, 0))
		return
	}
	if l.full(req) {
		p.sink.Reply(id, nil, l.overloaded("pending requests", p.opts.RequestsMax))
		return
	}
	if l.restoring || l.mustPark(req) {
		l.park(id, req)
		return
	}
	l.admit(id, req)
	l.run()
}

// Cancel abandons a request, which then receives no response. A commit is aborted if it is not
// proposed and no duplicate of it is waiting. A proposed commit continues.
func (p *Partition) Cancel(id RequestID) {
	l := p.lead
	if l != nil && l.requests.Cancel(id) {
		l.run()
	}
}

// DeliverTimestamp delivers the timestamp that was requested with Sink.RequestTimestamp.
func (p *Partition) DeliverTimestamp(token uint64, ts kv.Timestamp) {
	l := p.lead
	if l == nil {
		return
	}
	// Set this even if the request was abandoned, since its timestamp was still allocated in this
	// term.
	l.timestamps.received = true
	l.timestamps.served = max(l.timestamps.served, token+1)
	if w := l.timestamps.take(token); w != nil {
		w.timestampReceived(ts)
		l.run()
	}
}

// ReadDone delivers the result of an internal task, that is, one with Serve unset, or of a read
// that has found keys to be due. Results from another term are ignored (rule A5).
func (p *Partition) ReadDone(t *view.Task, r *view.Result) {
	l := p.lead
	if l == nil || t.Term != l.term {
		return
	}
	if len(r.Due) > 0 {
		l.sweeper.forceRead(t, r.Due)
	} else if e, ok := t.Owner.(evaluator); ok {
		e.evaluated(t, r)
	}
	l.run()
}

// Answered delivers the response to a Sink.Call.
func (p *Partition) Answered(token uint64, resp *kv.Response, err *kv.Error) {
	if l := p.lead; l != nil && l.distributed.handleResponse(token, resp, err) {
		l.run()
	}
}

// TakeProposal returns the data of the next log entry, or nil if no command is queued. The entry is
// at most maxBytes long, unless it consists of a single larger command. It now counts as proposed:
// the node must append the entries to the log in this order, or stop leading.
func (p *Partition) TakeProposal(maxBytes int) []byte {
	if p.lead == nil {
		return nil
	}
	return p.lead.proposals.Take(maxBytes)
}

// Committed notifies the partition that the oldest proposed entry was committed at index. The
// entry's commits receive their responses now, which is safe because reads wait until it is applied
// (rule C6). Committed reports whether the entry should be applied immediately. If not, the node
// may defer the apply until Sink.ApplyNow is called.
func (p *Partition) Committed(term kv.Term, index kv.LogIndex) (waits bool) {
	l := p.lead
	if l == nil || term != l.term {
		return true
	}
	waits = l.proposals.Commit(index)
	l.run()
	return waits
}

// Applied notifies the partition that all entries up to index are in this node's engine. gc and
// horizon are the resulting GC threshold and outcome horizon. Committed must have been called for
// these entries.
func (p *Partition) Applied(index kv.LogIndex, gc, horizon kv.Timestamp) {
	l := p.lead
	if l == nil {
		return
	}
	l.retained.applied(gc, horizon)
	l.proposals.Apply(index)
	l.run()
}

// SetDescriptor replaces the descriptor after a new one has been applied.
func (p *Partition) SetDescriptor(d *kv.Descriptor) {
	if p.lead != nil {
		p.lead.desc = d
	}
}

// stalledAfter is the least age at which a lock counts as stalled (rule F7). It exceeds that of any
// claim that is not extended. A lock also lasts for the four round trips of its commit.
const stalledAfter = kv.ClaimTimeoutMax + 200*time.Millisecond

// Tick evicts old transaction IDs from duplicate detection (rule I6), handles timeouts and retries,
// and proposes deferred commands. The node calls it about every 100 ms.
func (p *Partition) Tick() {
	l := p.lead
	if l == nil {
		return
	}
	if w := p.sink.Observed().UnixMillis() - p.opts.SeenWindow.Milliseconds(); w > 0 {
		l.seen.Slide(kv.MakeTimestamp(w, 0))
	}
	l.requests.Expire(p.sink.Now().Add(-p.opts.WaitMax))
	l.distributed.tick()
	l.claims.tick()
	if now := p.sink.Now(); now >= l.sweptAt.Add(stalledAfter+l.roundTrips(4)) {
		l.sweptAt = now
		l.table.Sweep()
	}
	l.feeds.tick()
	l.run()
	// This comes last, so that it includes the commands that the steps above have deferred.
	l.proposals.FlushDeferred()
}

// Inflight returns the number and size of the commands that are queued or proposed but not applied.
func (p *Partition) Inflight() (commands, bytes int) {
	if p.lead == nil {
		return 0, 0
	}
	return p.lead.proposals.InFlight()
}

// Waiting returns the total number of pending requests, unfinished multi-partition transactions,
// claims, and deletions of expired keys.
func (p *Partition) Waiting() int {
	if p.lead == nil {
		return 0
	}
	return p.lead.requests.Len() + p.lead.distributed.len() + len(p.lead.claims.held) + p.lead.sweeper.len()
}

// Blocks reports whether a transaction over several partitions is running here, and cannot hand its
// keys on to other writers yet (rule F8).
func (p *Partition) Blocks(id kv.TxID) bool {
	return p.lead != nil && p.lead.distributed.blocks(id)
}

func (p *Partition) notLeader(leader kv.NodeID, term kv.Term) *kv.Error {
	e := kv.Errorf(kv.NotLeader, "this node is not the leader of partition %d; send the request to the leader", p.id)
	e.Partition = p.id
	e.Leader = leader
	e.Term = term
	return e
}
