package revision

import (
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// RequestID identifies a request. The host assigns it when it admits the request.
type RequestID = lead.RequestID

// Sink receives the effects of a partition. The node implements it. Its methods must not call back
// into the partition.
type Sink interface {
	// Read runs a task against the applied state, immediately or later. If the task has Serve set,
	// the node itself sends the result to the client, provided that the leader's lease is still
	// valid after the read. Otherwise it passes the result to ReadDone.
	Read(t *view.Task)
	// Reply responds to a request. Every request gets exactly one reply, unless it is canceled or
	// was passed to Read in a task with Serve set.
	Reply(id RequestID, resp *kv.Response, err *kv.Error)
	// Propose notifies the node that commands are queued. At the end of the event-loop iteration,
	// the node calls TakeProposal until it returns nil.
	Propose(p *Partition)
	// ApplyNow asks the node to apply the committed entries promptly, because a request waits for
	// them.
	ApplyNow(p *Partition)
	// Now returns the time of the current event.
	Now() kv.Instant
	// Observed returns the newest timestamp that the node has observed, plus the time by which the
	// next one is overdue. It returns 0 if the node has observed none.
	Observed() kv.Timestamp
	// Rand returns a random number, from which a lease ID is derived.
	Rand() uint64
	// FollowersAhead reports whether followers have been told of commits that have not been reported
	// to Partition.Committed yet.
	FollowersAhead(p *Partition) bool
}

// Partition processes the requests of one replica while its node leads the partition's Raft group.
// It must be used only from the node's event loop.
type Partition struct {
	id   kv.PartitionID
	opts Options
	sink Sink
	lead *leader // nil unless this node is the leader
	pins *pins   // a pointer, so that Partition stays comparable
	auto *autoCompaction
}

// New returns a Partition that is not yet the leader.
func New(id kv.PartitionID, opts Options, sink Sink) *Partition {
	opts.setDefaults()
	return &Partition{id: id, opts: opts, sink: sink, pins: &pins{}, auto: &autoCompaction{}}
}

// ID returns the partition's ID.
func (p *Partition) ID() kv.PartitionID { return p.id }

// Lead starts serving in a term. All entries committed by earlier leaders must already be applied.
// Requests wait until the initial state has been loaded from the engine.
func (p *Partition) Lead(term kv.Term, desc *kv.Descriptor, _, _ kv.Timestamp) {
	invariant.Check(p.lead == nil, "partition %d begins to lead once per term", p.id)
	l := &leader{
		partition: p, term: term, desc: desc, loading: loading{restoring: true},
		requests: lead.NewRequests(p.sink), proposals: lead.NewProposals(func() { p.sink.Propose(p) }),
		history: newHistory(),
	}
	l.sequencer.leader = l
	l.reads.leader = l
	l.leases.leader = l
	l.feed.leader = l
	l.imports.leader = l
	l.receipts.leader = l
	p.lead = l
	l.restore()
}

// EndLeadership ends the leadership. It discards the state of the term and fails all pending
// requests.
func (p *Partition) EndLeadership(leader kv.NodeID, term kv.Term) {
	l := p.lead
	if l == nil {
		return
	}
	p.lead = nil
	for x := range l.proposals.Untaken() {
		if e, ok := x.(*entry); ok && e.ticket != nil && l.requests.Has(e.ticket) {
			l.requests.Answer(e.ticket, nil, p.notLeader(leader, term)) // never reached the log, so it is safe to retry
		}
	}
	l.requests.Depose(leader, term)
}

// Request admits a request. The partition does not modify req, and the caller must not modify it
// afterward. prepared is the result of Prepare for req, or nil.
func (p *Partition) Request(id RequestID, req *kv.Request, prepared *Prepared) {
	l := p.lead
	switch {
	case l == nil:
		p.sink.Reply(id, nil, p.notLeader(0, 0))
	case req.Revisioned == nil:
		p.sink.Reply(id, nil, kv.Errorf(kv.Invalid,
			"partition %d belongs to a revisioned keyspace; use etcd's API, or a keyspace with another scheme", p.id))
	case l.requests.Len() >= p.opts.RequestsMax:
		p.sink.Reply(id, nil, l.overloaded("requests in flight", p.opts.RequestsMax))
	case l.restoring, l.sequencer.large.holdsBack(req.Revisioned):
		l.park(id, req.Revisioned)
	default:
		l.admit(id, req.Revisioned, prepared)
		l.run()
	}
}

// Cancel abandons a request, which then gets no reply. An entry that is already proposed still
// takes effect.
func (p *Partition) Cancel(id RequestID) {
	if l := p.lead; l != nil {
		canceled := l.requests.Cancel(id)
		if canceled {
			l.run()
		}
	}
}

// ReadDone delivers the result of a task that does not have Serve set.
func (p *Partition) ReadDone(t *view.Task, r *view.Result) {
	l := p.lead
	if l == nil || t.Term != l.term {
		return
	}
	t.Owner.(reader).read(r)
	l.run()
}

// reader is the owner of a task, and receives its result.
type reader interface{ read(r *view.Result) }

// TakeProposal returns the data of the next log entry, or nil if no command is queued. The data is
// limited to maxBytes, unless a single command is larger.
func (p *Partition) TakeProposal(maxBytes int) []byte {
	if p.lead == nil {
		return nil
	}
	return p.lead.proposals.Take(maxBytes)
}

// Committed notifies the partition that the next entry returned by TakeProposal is committed. It
// reports whether a request waits for that entry to be applied.
func (p *Partition) Committed(term kv.Term, index kv.LogIndex) (waits bool) {
	l := p.lead
	if l == nil || term != l.term {
		return true
	}
	waits = l.proposals.Commit(index)
	l.run()
	return waits
}

// Applied notifies the partition that all entries up to index are applied to this node's engine.
func (p *Partition) Applied(index kv.LogIndex, _, _ kv.Timestamp) {
	l := p.lead
	if l == nil {
		return
	}
	l.index = index
	l.proposals.Apply(index)
	l.run()
}

// SetDescriptor replaces the descriptor once a new one is applied.
func (p *Partition) SetDescriptor(d *kv.Descriptor) {
	if p.lead != nil {
		p.lead.desc = d
	}
}

// ProposeDigest proposes a marker record that makes every replica compute a digest of its state at
// the marker's index. It returns false if this node is not the leader.
func (p *Partition) ProposeDigest(id uint64) bool {
	if p.lead == nil {
		return false
	}
	p.lead.proposals.Add(&digestMarker{command.Command{Kind: command.KindDigest, Digest: id}})
	return true
}

// Tick expires leases and requests that have waited too long. The node calls it every 10 to 100 ms
// while Waiting returns a nonzero value.
func (p *Partition) Tick() {
	l := p.lead
	if l == nil {
		return
	}
	l.requests.Expire(p.sink.Now().Add(-p.opts.WaitMax))
	switch {
	case !l.restoring:
		l.leases.tick()
		l.feed.tick()
		l.release()
	case l.failed:
		l.restore()
	}
	l.run()
}

// Inflight returns the number and size of the commands that are queued or proposed but not yet
// applied.
func (p *Partition) Inflight() (commands, bytes int) {
	if p.lead == nil {
		return 0, 0
	}
	return p.lead.proposals.InFlight()
}

// Waiting returns the number of items that need ticks: requests in flight, leases, a lagging GC
// threshold, and the loading of state at the start of a term.
func (p *Partition) Waiting() int {
	switch {
	case p.lead == nil:
		return 0
	case p.lead.restoring:
		return 1 + p.lead.requests.Len()
	case p.lead.history.holdsBack():
		return 1 + p.lead.requests.Len() + p.lead.leases.len()
	}
	return p.lead.requests.Len() + p.lead.leases.len()
}

// Load returns the current size of the partition's queues.
func (p *Partition) Load() lead.Load {
	if p.lead == nil {
		return lead.Load{}
	}
	return lead.Load{Requests: p.lead.requests.Len(), CommitBytes: p.lead.sequencer.admitted}
}

func (p *Partition) notLeader(leader kv.NodeID, term kv.Term) *kv.Error {
	e := kv.Errorf(kv.NotLeader, "this node does not lead partition %d; send the request to its leader", p.id)
	e.Partition = p.id
	e.Leader = leader
	e.Term = term
	return e
}

// digestMarker is the proposal of ProposeDigest. It needs no action when it is committed or
// applied.
type digestMarker struct{ command.Command }

func (m *digestMarker) EncodedLen() int          { return command.TimestampBytes }
func (m *digestMarker) Append(dst []byte) []byte { return command.Append(dst, &m.Command) }
func (m *digestMarker) Taken()                   {}
func (m *digestMarker) Committed() bool          { return true }
func (m *digestMarker) Applied()                 {}

// readTimestamp returns the engine timestamp for reading at a revision. Revision 0 means the
// newest.
func readTimestamp(at kv.Revision) kv.Timestamp {
	if at == 0 {
		return mvcc.MaxTimestamp
	}
	return kv.Timestamp(at)
}
