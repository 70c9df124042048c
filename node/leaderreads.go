package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// leaderReads serves reads on leaders, either under the lease or after ReadIndex has confirmed the
// leadership.
type leaderReads struct {
	loop        *loop
	applies     *applies
	core        *coreReplica
	requests    *requests
	followers   *followerReads
	damage      *damage
	next        uint64
	unconfirmed map[uint64]*indexRead // waiting for ReadIndex, keyed by its context
	unapplied   []*indexRead          // confirmed, waiting for their index to be applied
}

func (s *leaderReads) len() int { return len(s.unconfirmed) + len(s.unapplied) }

// indexRead is a read or a timestamp request that uses ReadIndex instead of the lease.
type indexRead struct {
	ctx              uint64
	rep              *replica
	term             kv.Term
	index            kv.LogIndex // the index that ReadIndex returned
	task             *view.Task
	timestampRequest *core.Draw // set for a timestamp request, which uses ReadIndex in quorum read mode
	from             kv.NodeID
	since            kv.Instant
}

// read submits a read that a partition leader has admitted. A read that evaluates a write goes
// directly to the engine. A read that serves a client needs the lease or a ReadIndex round (L17,
// L19).
func (s *leaderReads) read(t *view.Task) {
	r := s.loop.replicas[t.Partition]
	// Responses about transactions need no lease (E6), so other partitions send no reads but
	// validations.
	invariant.Check(!t.Serve || t.Request&InboundRequest == 0 || t.Read.Validates(),
		"partition %d serves only validations to other partitions", t.Partition)
	if !t.Serve {
		s.loop.out.Reads = append(s.loop.out.Reads, &Read{Task: t})
		return
	}
	if !s.loop.cfg.QuorumReads {
		if guard, ok := r.group.Guard(); ok {
			s.loop.out.Reads = append(s.loop.out.Reads, &Read{Task: t, Guard: guard})
			return
		}
	}
	s.confirmLeadership(r, &indexRead{task: t})
}

// indexReadsMax limits the number of reads that are waiting for ReadIndex or for its index to be
// applied.
const indexReadsMax = 1 << 16

// confirmLeadership starts a ReadIndex round for x, in which a majority confirms that r still
// leads.
func (s *leaderReads) confirmLeadership(r *replica, x *indexRead) {
	s.next++
	x.ctx = s.next
	x.rep = r
	x.term = r.term
	x.since = s.loop.now
	if s.len() >= indexReadsMax {
		s.refuse(x, kv.Errorf(kv.Unavailable,
			"too many reads are waiting for leadership confirmation (limit %d); try again", indexReadsMax))
		return
	}
	if !r.group.ReadIndex(x.ctx) {
		s.refuse(x, notLeader(r.group))
		return
	}
	s.unconfirmed[x.ctx] = x
}

func (s *leaderReads) refuse(x *indexRead, err *kv.Error) {
	if x.task != nil {
		s.timeConfirmation(x)
		s.requests.reply(x.task.Request, nil, x.task.Refuse(err, nil))
	}
}

func (s *leaderReads) timeConfirmation(x *indexRead) {
	if s.loop.cfg.Partition.TimeAll {
		x.task.Time()
	}
	x.task.Proven(time.Duration(s.loop.now - x.since))
}

// leadershipConfirmed handles a ReadIndex result, which proves that this node was the leader when
// the read arrived.
func (s *leaderReads) leadershipConfirmed(ctx uint64, index kv.LogIndex) {
	x := s.unconfirmed[ctx]
	if x == nil {
		return
	}
	delete(s.unconfirmed, ctx)
	x.index = index
	if x.rep.group.Applied() >= index {
		s.proceed(x)
		return
	}
	s.unapplied = append(s.unapplied, x)
	s.applies.release(x.rep)
}

// awaits reports whether any reads are waiting for r to apply more entries.
func (s *leaderReads) awaits(r *replica) bool {
	return slices.ContainsFunc(s.unapplied, func(x *indexRead) bool { return x.rep == r })
}

// proceed executes a read or timestamp request whose ReadIndex is confirmed and applied.
func (s *leaderReads) proceed(x *indexRead) {
	switch {
	case !x.rep.leading || x.rep.term != x.term:
		s.refuse(x, notLeader(x.rep.group))
	case x.timestampRequest != nil:
		s.core.allocateTimestamps(x.from, x.timestampRequest)
	default:
		s.timeConfirmation(x)
		s.loop.out.Reads = append(s.loop.out.Reads, x.rep.bareRead(x.task))
	}
}

// applied resumes the confirmed reads whose index r has now applied.
func (s *leaderReads) applied(r *replica) {
	if len(s.unapplied) == 0 {
		return
	}
	all := s.unapplied
	s.unapplied = nil
	for _, x := range all {
		if x.rep == r && r.group.Applied() >= x.index {
			s.proceed(x)
		} else {
			s.unapplied = append(s.unapplied, x)
		}
	}
}

// drop fails the waiting reads of a replica whose leadership has ended.
func (s *leaderReads) drop(r *replica) {
	var gone []*indexRead
	for ctx, x := range s.unconfirmed {
		if x.rep == r {
			gone = append(gone, x)
			delete(s.unconfirmed, ctx)
		}
	}
	slices.SortFunc(gone, func(a, b *indexRead) int { return cmp.Compare(a.ctx, b.ctx) })
	for _, x := range s.unapplied {
		if x.rep == r {
			gone = append(gone, x)
		}
	}
	s.unapplied = slices.DeleteFunc(s.unapplied, func(x *indexRead) bool { return x.rep == r })
	for _, x := range gone {
		s.refuse(x, notLeader(r.group))
	}
}

// done handles a completed read that the host did not reply to directly.
func (s *leaderReads) done(x *Read) {
	t := x.Task
	if err := x.Result.Err; err != nil && s.loop.tooNew(err) {
		return
	} else if err != nil && err.Kind == kv.Corruption {
		// If the read was to evaluate a write, that write gets its response when the damaged
		// replica's leadership ends.
		if t.Serve {
			s.requests.reply(t.Request, nil, t.Refuse(err, x.Result))
		}
		s.damage.stopIfDamaged(t.Partition, err)
		return
	}
	if t.Request&InboundRequest != 0 {
		if reply, ok := x.finish(s.loop.now); ok {
			s.requests.reply(reply.ID, reply.Response, reply.Err)
			return
		}
	}
	r := s.loop.replicas[t.Partition]
	switch {
	case t.Follows() && r != nil:
		s.followers.queryAnchors(r, x)
	case t.Follows():
		s.requests.reply(t.Request, nil, s.requests.wrongPartition(t.Partition))
	case !t.Serve && r != nil && r.leading:
		r.server.ReadDone(t, x.Result)
	case !t.Serve:
		// The term has ended, and the request got its response at that point.
	case r == nil || !r.leading || r.term != t.Term:
		s.requests.reply(t.Request, nil, t.Refuse(s.lostLeadership(r, t.Partition), x.Result))
	default:
		s.confirmLeadership(r, &indexRead{task: t})
	}
}

func (s *leaderReads) lostLeadership(r *replica, p kv.PartitionID) *kv.Error {
	if r == nil {
		return s.requests.wrongPartition(p)
	}
	return notLeader(r.group)
}

func (s *leaderReads) gauges() []Gauge {
	return []Gauge{{"reads waiting for leadership confirmation", int64(s.len()), indexReadsMax, 0}}
}
