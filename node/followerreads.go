package node

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/revision"
)

// followerReads are the reads of replicas that do not lead which wait for what anchors say (rule G5).
type followerReads struct {
	loop           *loop
	closedReceiver *closedReceiver
	outbound       *outboundRequests
	requests       *requests
	open           map[RequestID]*followerRead // never iterated
	list           []*followerRead             // in the order of beginning; ended ones are not open
}

// followerRead is one of them.
type followerRead struct {
	id   RequestID
	rep  *replica
	task *view.Task
	at   kv.Instant
}

const (
	followerReadsMax = 1 << 14 // waiting at once
	// followerReadTimeout is after how long the leader is named. It is less than what a client waits for a near replica.
	followerReadTimeout = kv.Instant(500 * time.Millisecond)
)

// staleness is what a read says of how old it may be; false: only the leader may answer.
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

// answer has a replica that does not lead answer a read, if any replica may. One that has not closed
// enough says so at once and does not wait for a leader: another replica may have.
func (s *followerReads) answer(r *replica, id RequestID, req *kv.Request) bool {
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
			return false // it is about to serve
		}
		if r.group.LeaderNode() == 0 {
			r.group.Wanted()
		}
		e := s.notClosed(r)
		if req.Trace {
			e.Timing = &kv.Timing{Node: s.loop.id.Node} // it waited for nothing
		}
		s.requests.reply(id, nil, e)
		return true
	}
	t := view.FollowerTask(id, req, at, s.loop.observed, r.group.Replica(), r.group.Applied())
	t.On(s.loop.id.Node)
	s.read(t)
	return true
}

// answerRevised has a replica answer a question to a revisioned keyspace that any replica may answer: from what it has applied.
func (s *followerReads) serveRevisioned(r *replica, id RequestID, req *kv.Request) {
	t, err := revision.FromReplica(req.Revised, r.group.Descriptor())
	if err != nil {
		s.requests.reply(id, nil, err)
		return
	}
	t.Request, t.Partition, t.Term = id, r.group.Partition(), r.group.Term()
	s.read(t)
}

// notClosed hands a read to another replica, and tells what this one has closed: if that covers the read, only the
// leader can say what became of a lock that it found.
func (s *followerReads) notClosed(r *replica) *kv.Error {
	e := notLeader(r.group)
	e.Closed = s.closedReceiver.closedOn(r)
	return e
}

// read needs neither lease nor proof: what is closed does not change.
func (s *followerReads) read(t *view.Task) {
	s.loop.out.Reads = append(s.loop.out.Reads, &Read{Task: t, Bare: true})
}

// askAnchors goes on with a read that has found locks: their anchors are asked.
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

// answered brings the answer of one anchor.
func (s *followerReads) answered(f *followerRead, i int, resp *kv.Response, err *kv.Error) {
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
		s.read(t)
	}
}

// refuse hands the read to the leader.
func (s *followerReads) refuse(f *followerRead) {
	delete(s.open, f.id)
	f.task.Waited(time.Duration(s.loop.now - f.at))
	s.requests.reply(f.id, nil, f.task.Refuse(s.notClosed(f.rep), nil))
}

// cancel forgets a read that nobody waits for any more.
func (s *followerReads) cancel(id RequestID) { delete(s.open, id) }

// tick ends what waits too long.
func (s *followerReads) tick() {
	for len(s.list) > 0 && (s.open[s.list[0].id] != s.list[0] || s.loop.now-s.list[0].at > followerReadTimeout) {
		f := s.list[0]
		s.list[0], s.list = nil, s.list[1:]
		if s.open[f.id] == f {
			s.refuse(f)
		}
	}
}

// drop answers the reads of a replica that goes.
func (s *followerReads) drop(r *replica) {
	for _, f := range s.list {
		if f.rep == r && s.open[f.id] == f {
			delete(s.open, f.id)
			s.requests.reply(f.id, nil, s.requests.wrongPartition(r.group.Partition()))
		}
	}
}

func (s *followerReads) gauges() []Gauge {
	return []Gauge{{"reads of followers that wait for anchors", int64(len(s.open)), followerReadsMax, 0}}
}
