package node

import (
	"time"

	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// followerReads serves reads on replicas that are not the leader. It tracks the reads that found
// locks and are waiting for the anchor partitions to report the transactions' outcomes (rule G5).
type followerReads struct {
	loop           *loop
	closedReceiver *closedReceiver
	outbound       *outboundRequests
	requests       *requests
	open           map[RequestID]*followerRead // waiting reads; never iterated, as map order is not deterministic
	list           []*followerRead             // in start order; finished reads are no longer in open
}

// followerRead is a follower read that found locks and is waiting for their transactions' outcomes
// from the anchor partitions, which decide them.
type followerRead struct {
	id   RequestID
	rep  *replica
	task *view.Task
	at   kv.Instant
}

const (
	followerReadsMax = 1 << 14 // maximum number of waiting reads
	// followerReadTimeout is how long a read waits before it is redirected to the leader. It is
	// shorter than a client's timeout for a nearby replica.
	followerReadTimeout = kv.Instant(500 * time.Millisecond)
)

// staleness returns the exact timestamp or the lower bound at which req may be served by a
// follower. ok is false if only the leader may serve it.
func staleness(req *kv.Request) (at, notBefore kv.Timestamp, ok bool) {
	var s kv.Stale
	switch {
	case req.Read != nil:
		at, s = req.Read.Timestamp, req.Read.Stale
	case req.Scan != nil:
		at, s = req.Scan.Timestamp, req.Scan.Stale
	}
	if at != 0 {
		return at, 0, s.Follower && s.NotBefore == 0
	}
	return 0, s.NotBefore, s.NotBefore != 0
}

// tryServe handles a read that a follower may serve, and reports whether it did. If the replica's
// closed timestamp is too old, it rejects the read immediately instead of waiting for a leader,
// because another replica may be able to serve it.
func (s *followerReads) tryServe(r *replica, id RequestID, req *kv.Request) bool {
	at, notBefore, ok := staleness(req)
	if !ok {
		return false
	}
	closed := s.closedReceiver.closedOn(r)
	if at == 0 && closed >= notBefore {
		at = closed
	}
	if at == 0 || at > closed {
		if r.group.Leads() {
			return false // the new leader is about to start serving
		}
		if r.group.LeaderNode() == 0 {
			r.group.Wanted()
		}
		e := s.notClosed(r)
		if req.Trace {
			e.Timing = &kv.Timing{Node: s.loop.id.Node} // an empty trace, because the read did not wait
		}
		s.requests.reply(id, nil, e)
		return true
	}
	t := view.FollowerTask(id, req, at, s.loop.observed, r.group.Replica(), r.group.Applied())
	t.On(s.loop.id.Node)
	t.Clock = s.loop.cfg.Partition.Expiries.Clock
	s.read(r, t)
	return true
}

// serveRevisioned serves a local read of a revisioned keyspace from the state that r has applied.
func (s *followerReads) serveRevisioned(r *replica, id RequestID, req *kv.Request) {
	if r.group.Applied() == 0 { // without its first snapshot, it would pass for an empty keyspace (rule O8)
		s.requests.reply(id, nil, notLeader(r.group))
		return
	}
	t, err := revision.FromReplica(req.Revisioned, r.group.Descriptor())
	if err != nil {
		s.requests.reply(id, nil, err)
		return
	}
	t.Request = id
	t.Partition = r.group.Partition()
	t.Term = r.group.Term()
	s.read(r, t)
}

// notClosed returns the error that redirects a read to another replica. The error includes this
// replica's closed timestamp. If that timestamp covers the read, the client can tell that the read
// found a lock that only the leader can resolve.
func (s *followerReads) notClosed(r *replica) *kv.Error {
	e := notLeader(r.group)
	e.Closed = s.closedReceiver.closedOn(r)
	return e
}

// read submits a follower read. It needs no proof of leadership, because data at a closed
// timestamp cannot change.
func (s *followerReads) read(r *replica, t *view.Task) {
	s.loop.out.Reads = append(s.loop.out.Reads, r.leaselessRead(t))
}

// queryAnchors continues a read that found locks by asking their anchor partitions for the
// transactions' outcomes.
func (s *followerReads) queryAnchors(r *replica, x *Read) {
	t := x.Task
	questions, ok := t.Questions(x.Result)
	if !ok || len(s.open) >= followerReadsMax {
		s.requests.reply(t.Request, nil, t.Refuse(s.notClosed(r), x.Result))
		return
	}
	f := &followerRead{id: t.Request, rep: r, task: t, at: s.loop.now}
	s.open[f.id] = f
	s.list = append(s.list, f)
	for i, q := range questions {
		s.outbound.sendForFollower(f, i, q)
	}
}

// anchorResponded handles the response from one anchor partition.
func (s *followerReads) anchorResponded(f *followerRead, i int, resp *kv.Response, err *kv.Error) {
	if s.open[f.id] != f {
		return
	}
	if !f.task.Answered(i, resp, err) {
		s.refuse(f)
		return
	}
	if t, ok := f.task.Again(); ok {
		delete(s.open, f.id)
		t.Waited(time.Duration(s.loop.now - f.at))
		s.read(f.rep, t)
	}
}

// refuse redirects the read to the leader.
func (s *followerReads) refuse(f *followerRead) {
	delete(s.open, f.id)
	f.task.Waited(time.Duration(s.loop.now - f.at))
	s.requests.reply(f.id, nil, f.task.Refuse(s.notClosed(f.rep), nil))
}

// cancel forgets a read whose caller is no longer waiting.
func (s *followerReads) cancel(id RequestID) {
	delete(s.open, id)
}

// tick redirects the reads that have timed out.
func (s *followerReads) tick() {
	for len(s.list) > 0 && (s.open[s.list[0].id] != s.list[0] || s.loop.now-s.list[0].at > followerReadTimeout) {
		f := s.list[0]
		s.list[0] = nil
		s.list = s.list[1:]
		if s.open[f.id] == f {
			s.refuse(f)
		}
	}
}

// drop fails the waiting reads of a replica that is being closed.
func (s *followerReads) drop(r *replica) {
	for _, f := range s.list {
		if f.rep == r && s.open[f.id] == f {
			delete(s.open, f.id)
			s.requests.reply(f.id, nil, s.requests.wrongPartition(r.group.Partition()))
		}
	}
}

func (s *followerReads) gauges() []Gauge {
	return []Gauge{{"follower reads waiting for anchor partitions", int64(len(s.open)), followerReadsMax, 0}}
}
