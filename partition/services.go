package partition

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/partition/limits"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// services holds the state that all components of a leader share during one term.
type services struct {
	partition *Partition
	id        kv.PartitionID
	opts      *Options
	sink      Sink

	term     kv.Term
	desc     *kv.Descriptor
	retained retained
	table    *txn.Table // latches and locks
	seen     *txn.Seen  // transaction IDs seen in this term

	requests    lead.Requests
	proposals   lead.Proposals
	timestamps  timestamps
	closing     closing
	distributed distributedLayer
	barrier     splitBarrier
	seal        sealPhase
	retired     bool // see Partition.Retire

	admittedBytes int  // key and value bytes of running commits and unapplied locks
	restoring     bool // whether the locks are still being loaded from disk
}

func newServices(p *Partition, term kv.Term, desc *kv.Descriptor) *services {
	return &services{
		partition: p, id: p.id, opts: &p.opts, sink: p.sink, term: term, desc: desc,
		table: txn.NewTable(p.opts.WaitersPerKeyMax), seen: txn.NewSeen(p.opts.SeenIDsMax),
		requests: lead.NewRequests(p.sink), proposals: lead.NewProposals(func() { p.sink.Propose(p) }),
		timestamps: timestamps{partition: p, first: p.tokens},
	}
}

// retained holds the GC threshold and the outcome horizon, which limit how far back the partition
// can serve reads and outcome queries.
type retained struct {
	gc, horizon                 kv.Timestamp // GC threshold and outcome horizon as applied
	gcProposed, horizonProposed kv.Timestamp // including proposed increases
}

func (r *retained) applied(gc, horizon kv.Timestamp) {
	r.gc = max(r.gc, gc)
	r.horizon = max(r.horizon, horizon)
	r.gcProposed = max(r.gcProposed, r.gc)
	r.horizonProposed = max(r.horizonProposed, r.horizon)
}

func (s *services) limits() limits.Limits {
	return limits.Limits{Partition: s.id, Descriptor: s.desc, GC: s.retained.gc, SplitOff: s.barrier.splitOff}
}

// roundTrips returns the time to add to a timeout for n round trips to other nodes (rule L120).
func (s *services) roundTrips(n time.Duration) time.Duration {
	return n * s.sink.Farthest()
}

// releaseGuard frees the latches or locks of a guard that is not proposed.
func (s *services) releaseGuard(g *txn.Guard) {
	if g.Locked() {
		s.table.Unlock(g)
		return
	}
	s.table.Drop(g)
}

func (s *services) overloaded(what string, limit int) *kv.Error {
	e := kv.Errorf(kv.Unavailable,
		"partition %d is overloaded: %s have reached the limit of %d", s.id, what, limit).
		WithRemedy("; try again later")
	e.Partition = s.id
	return NoRoom(e)
}

// hotKey refuses a commit that would wait for a key whose queue is full.
func (s *services) hotKey() *kv.Error {
	e := NoRoom(kv.Errorf(kv.Unavailable,
		"partition %d has a hot key: commits waiting for the same key have reached the limit of %d",
		s.id, s.opts.WaitersPerKeyMax).WithRemedy("; try again later, and find the key with kvcli hot"))
	e.Partition = s.id
	e.What = kv.WaitersLimit
	return e
}

func (s *services) aborted(id kv.TxID) *kv.Error {
	e := kv.Errorf(kv.Aborted, "commit %v was refused", id).
		WithRemedy("; it was not executed and never will be; retry it with a new ID")
	e.Partition = s.id
	return e
}

func (s *services) waitedTooLong() *kv.Error {
	e := kv.Errorf(kv.Unavailable,
		"the request timed out after waiting %v in partition %d", s.opts.WaitMax, s.id).
		WithRemedy("; try again later")
	e.Partition = s.id
	return e
}

func (s *services) futureTimestamp(ts kv.Timestamp) *kv.Error {
	e := kv.Errorf(kv.Future,
		"timestamp %v is in the future for partition %d; use a timestamp that the cluster has issued", ts, s.id)
	e.Partition = s.id
	return e
}

// newTimer returns a new timer if wanted is true, and nil otherwise.
func (s *services) newTimer(wanted bool) *view.Timer {
	if !wanted {
		return nil
	}
	return view.NewTimer(s.sink.Now(), s.opts.Node)
}

// observedSince returns the time between t and the newest timestamp that this node has observed.
func (s *services) observedSince(t kv.Timestamp) time.Duration {
	return time.Duration(s.sink.Observed().UnixMillis()-t.UnixMillis()) * time.Millisecond
}
