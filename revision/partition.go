package revision

import (
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/view"
)

// RequestID is given by the host to each request that it admits.
type RequestID = lead.RequestID

// Sink takes a partition's decisions; the node implements it. Calls do not re-enter the partition.
type Sink interface {
	// Read runs a task on the applied state, now or later. A serving one is answered by the node itself, if the lease still
	// holds afterwards; any other comes back as ReadDone.
	Read(t *view.Task)
	// Reply answers a request. Every request gets one answer, unless it is canceled or was handed over with a serving task.
	Reply(id RequestID, resp *kv.Response, err *kv.Error)
	// Propose says that commands are queued: the node calls TakeProposal at the end of the turn, until it returns nil.
	Propose(p *Partition)
	// Hasten says that somebody waits until what is committed is applied.
	Hasten(p *Partition)
	// Now is the time of the current event.
	Now() kv.Instant
	// Heard is the newest timestamp that the node has observed.
	Heard() kv.Timestamp
	// Rand draws a number for the id of a lease.
	Rand() uint64
}

// Partition is the part of one replica that decides, while its node leads the partition's group. It belongs to the node's loop.
type Partition struct {
	id   kv.PartitionID
	opts Options
	sink Sink
	lead *leader // nil while the node does not lead
	pins *pins   // a pointer, so that Partition stays comparable
	auto *autoCompaction
}

// New makes a partition that does not lead.
func New(id kv.PartitionID, opts Options, sink Sink) *Partition {
	opts.setDefaults()
	return &Partition{id: id, opts: opts, sink: sink, pins: &pins{}, auto: &autoCompaction{}}
}

// ID is the partition's number.
func (p *Partition) ID() kv.PartitionID { return p.id }

// Lead begins to serve in a term, once all that earlier leaders committed is applied. What the term begins with is read from the
// engine; requests wait for that.
func (p *Partition) Lead(term kv.Term, desc *kv.Descriptor, _, _ kv.Timestamp) {
	invariant.Check(p.lead == nil, "partition %d begins to lead once per term", p.id)
	l := &leader{
		partition: p, term: term, desc: desc, restoring: true,
		requests: lead.NewRequests(p.sink), proposals: lead.NewProposals(func() { p.sink.Propose(p) }),
		history: newHistory(),
	}
	l.sequencer.leader, l.reads.leader, l.leases.leader, l.feed.leader = l, l, l, l
	l.imports.leader, l.receipts.leader = l, l
	p.lead = l
	l.restore()
}

// Unlead discards all volatile state and answers what waits.
func (p *Partition) Unlead(leader kv.NodeID, term kv.Term) {
	l := p.lead
	if l == nil {
		return
	}
	p.lead = nil
	for x := range l.proposals.Untaken() {
		if e, ok := x.(*entry); ok && e.ticket != nil && l.requests.Has(e.ticket) {
			l.requests.Answer(e.ticket, nil, p.notLeader(leader, term)) // it was decided, and will never be done
		}
	}
	l.requests.Depose(leader, term)
}

// Request admits a request. It is not changed, and must not be changed by others.
func (p *Partition) Request(id RequestID, req *kv.Request) {
	l := p.lead
	switch {
	case l == nil:
		p.sink.Reply(id, nil, p.notLeader(0, 0))
	case req.Revised == nil:
		p.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "partition %d is that of a revisioned keyspace: use etcd's API, or a keyspace of another scheme", p.id))
	case l.requests.Len() >= p.opts.RequestsMax:
		p.sink.Reply(id, nil, l.overloaded("requests without answer", p.opts.RequestsMax))
	case l.restoring, l.sequencer.large.holdsBack(req.Revised):
		l.park(id, req.Revised)
	default:
		l.admit(id, req.Revised)
		l.run()
	}
}

// Cancel says that nobody waits for a request any more: no answer follows. What is proposed goes on.
func (p *Partition) Cancel(id RequestID) {
	if l := p.lead; l != nil && l.requests.Cancel(id) {
		l.run()
	}
}

// ReadDone brings the result of a task that does not serve.
func (p *Partition) ReadDone(t *view.Task, r *view.Result) {
	l := p.lead
	if l == nil || t.Term != l.term {
		return
	}
	t.Owner.(reader).read(r)
	l.run()
}

// reader waits for the result of a task.
type reader interface{ read(r *view.Result) }

// TakeProposal is the data of the next entry of the log, of at most maxBytes unless one command is larger; nil if nothing is queued.
func (p *Partition) TakeProposal(maxBytes int) []byte {
	if p.lead == nil {
		return nil
	}
	return p.lead.proposals.Take(maxBytes)
}

// Committed says that the next entry of those taken is committed. It reports whether somebody waits until it is applied.
func (p *Partition) Committed(term kv.Term, index kv.LogIndex) (waits bool) {
	l := p.lead
	if l == nil || term != l.term {
		return true
	}
	waits = l.proposals.Commit(index)
	l.run()
	return waits
}

// Applied says that everything up to index is in the engine of this node.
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

// ProposeDigest queues a marker: each replica is asked for the digest of its state at the marker's index.
func (p *Partition) ProposeDigest(id uint64) bool {
	if p.lead == nil {
		return false
	}
	p.lead.proposals.Add(&digestMarker{command.Command{Kind: command.KindDigest, Digest: id}})
	return true
}

// Tick lets time pass: leases end, and what waited too long. It is called every 10 ms to 100 ms while Waiting is not 0.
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

// Inflight is what is queued or proposed and not yet applied.
func (p *Partition) Inflight() (commands, bytes int) {
	if p.lead == nil {
		return 0, 0
	}
	return p.lead.proposals.InFlight()
}

// Waiting returns the number of requests in flight. Leases and a GC threshold that is held back count
// too, because they need ticks, and so does the restore at the start of a term.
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

// Load looks at the queues of the partition.
func (p *Partition) Load() lead.Load {
	if p.lead == nil {
		return lead.Load{}
	}
	return lead.Load{Requests: p.lead.requests.Len(), CommitBytes: p.lead.sequencer.admitted}
}

func (p *Partition) notLeader(leader kv.NodeID, term kv.Term) *kv.Error {
	e := kv.Errorf(kv.NotLeader, "this node does not lead partition %d: ask its leader", p.id)
	e.Partition, e.Leader, e.Term = p.id, leader, term
	return e
}

// digestMark concerns nobody once it is proposed.
type digestMarker struct{ command.Command }

func (m *digestMarker) EncodedLen() int          { return command.TimestampBytes }
func (m *digestMarker) Append(dst []byte) []byte { return command.Append(dst, &m.Command) }
func (m *digestMarker) Taken()                   {}
func (m *digestMarker) Committed() bool          { return true }
func (m *digestMarker) Applied()                 {}

// newestOf is the timestamp with which the engine is asked for the state at a revision; 0: the newest.
func readTimestamp(at kv.Revision) kv.Timestamp {
	if at == 0 {
		return mvcc.MaxTimestamp
	}
	return kv.Timestamp(at)
}
