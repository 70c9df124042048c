package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// leaderReads serves reads on leaders, either after a majority has confirmed the leadership or
// under the lease.
type leaderReads struct {
	loop        *loop
	requests    *requests
	followers   *followerReads
	damage      *damage
	unconfirmed [unconfirmedKinds]int // the contents of the replicas' queues, by kind
}

// unconfirmed is a read, or other work of a leader, that waits for a confirmation of the leadership.
type unconfirmed struct {
	round uint64 // the first round that begins after its arrival
	since kv.Instant
	task  *view.Task
	// then is called instead of serving a task. Its error says why there will be no confirmation.
	then  func(*kv.Error)
	admin RequestID // the admin request that then serves, or 0
}

// The kinds of work that wait for a confirmation. Each has its own limit, because commits that hold
// locks wait for validations and timestamps (rule H10).
const (
	unconfirmedRead = iota
	unconfirmedValidation
	unconfirmedAdmin
	unconfirmedTimestamps
	unconfirmedKinds
)

func (x *unconfirmed) kind() int {
	switch {
	case x.task != nil && x.task.Request&InboundRequest != 0:
		return unconfirmedValidation
	case x.task != nil:
		return unconfirmedRead
	case x.admin != 0:
		return unconfirmedAdmin
	}
	return unconfirmedTimestamps
}

// read submits a read that a partition leader has admitted. A read that evaluates a write goes
// directly to the engine. A read that serves a client needs a confirmation or the lease (L17, L19).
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
	if t.Scan != nil && t.Scan.Estimate {
		t.Samples = r.sizing.estimate.samplesIn(t.Scan.Span)
	}
	if guard, ok := r.group.Guard(); ok {
		s.loop.out.Reads = append(s.loop.out.Reads, &Read{Task: t, Guard: guard})
		return
	}
	if t.Past != 0 && t.Past <= r.group.Confirmed().Observed { // a successor writes only above it (L124)
		s.loop.out.Reads = append(s.loop.out.Reads, r.leaselessRead(t))
		return
	}
	s.confirmLeadership(r, unconfirmed{task: t})
}

// unconfirmedMax limits the number of requests of each kind that wait for a confirmation.
const unconfirmedMax = 1 << 16

// confirmLeadership holds x until a majority has confirmed that r still leads.
func (s *leaderReads) confirmLeadership(r *replica, x unconfirmed) {
	x.since = s.loop.now
	if s.unconfirmed[x.kind()] >= unconfirmedMax {
		s.refuse(x, kv.Errorf(kv.Unavailable,
			"too many reads are waiting for leadership confirmation (limit %d)", unconfirmedMax).
			WithRemedy("; try again"))
		return
	}
	round, ok := r.group.Confirm()
	if !ok {
		s.refuse(x, notLeader(r.group))
		return
	}
	x.round = round
	r.unconfirmed = append(r.unconfirmed, x)
	s.unconfirmed[x.kind()]++
}

func (s *leaderReads) refuse(x unconfirmed, err *kv.Error) {
	if x.then != nil {
		x.then(err)
		return
	}
	s.timeConfirmation(x)
	s.requests.reply(x.task.Request, nil, x.task.Refuse(err, nil))
}

// cancelAdmin forgets an admin request whose caller no longer waits.
func (s *leaderReads) cancelAdmin(r *replica, id RequestID) {
	before := len(r.unconfirmed)
	r.unconfirmed = slices.DeleteFunc(r.unconfirmed, func(x unconfirmed) bool { return x.admin == id })
	s.unconfirmed[unconfirmedAdmin] -= before - len(r.unconfirmed)
}

func (s *leaderReads) timeConfirmation(x unconfirmed) {
	if s.loop.cfg.Partition.TimeAll {
		x.task.Time()
	}
	x.task.Proven(time.Duration(s.loop.now - x.since))
}

// leadershipConfirmed releases the work that arrived before the given round began.
//
// An earlier round proves nothing about a read. A successor may have been elected, and may have
// acknowledged a write, between the responses to that round and the read's arrival.
func (s *leaderReads) leadershipConfirmed(r *replica, round uint64) {
	n := 0
	for ; n < len(r.unconfirmed) && r.unconfirmed[n].round <= round; n++ {
		x := r.unconfirmed[n]
		s.unconfirmed[x.kind()]--
		if x.then != nil {
			x.then(nil)
			continue
		}
		s.timeConfirmation(x)
		s.loop.out.Reads = append(s.loop.out.Reads, r.leaselessRead(x.task))
	}
	r.unconfirmed = slices.Delete(r.unconfirmed, 0, n)
	// Thousands of partitions must not each keep the array of their largest burst.
	if len(r.unconfirmed) == 0 && cap(r.unconfirmed) > 128 {
		r.unconfirmed = nil
	}
}

// drop fails the waiting reads of a replica whose leadership has ended.
func (s *leaderReads) drop(r *replica) {
	gone := r.unconfirmed
	r.unconfirmed = nil
	for _, x := range gone {
		s.unconfirmed[x.kind()]--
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
	case len(x.Result.Due) > 0:
		r.server.ReadDone(t, x.Result)
	default:
		s.confirmLeadership(r, unconfirmed{task: t})
	}
}

func (s *leaderReads) lostLeadership(r *replica, p kv.PartitionID) *kv.Error {
	if r == nil {
		return s.requests.wrongPartition(p)
	}
	return notLeader(r.group)
}

func (s *leaderReads) gauges() []Gauge {
	// Idle nodes keep requesting timestamps, so a distant oracle may never be without a recent batch.
	var idle int64
	if r := s.loop.replicas[kv.SystemPartition]; r != nil && s.loop.groups.Farthest() > 0 {
		for _, x := range r.unconfirmed {
			if x.kind() == unconfirmedTimestamps && s.loop.now-x.since < timestampTimeoutMax {
				idle++
			}
		}
	}
	reads, batches := slices.Max(s.unconfirmed[:unconfirmedTimestamps]), s.unconfirmed[unconfirmedTimestamps]
	return []Gauge{
		{"reads waiting for leadership confirmation", int64(reads), unconfirmedMax, 0},
		{"timestamp batches waiting for leadership confirmation", int64(batches), unconfirmedMax, idle},
	}
}
