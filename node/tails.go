package node

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/revision"
)

// tails serves the requests that wait at a follower for the changes of a revisioned keyspace (rule
// R39). A replica decodes its log for them only while they keep arriving.
type tails struct {
	loop     *loop
	requests *requests
	open     []*tail
}

// tail holds the recent changes of one replica, and the requests that wait for more.
type tail struct {
	*revision.Tail
	rep     *replica
	usedAt  kv.Instant
	waiting []tailPoll
	// lagging is set once a request has timed out although the replica had not even reached its
	// start. Such requests then do not wait, so that a stalled follower does not delay each of them.
	lagging bool
}

type tailPoll struct {
	id    RequestID
	q     *kv.Changes
	until kv.Instant
}

const (
	// tailsMax and tailPollsMax bound the memory and the searches of a loop. A node needs one tail and
	// one request for each etcd port.
	tailsMax, tailPollsMax = 8, 8
	// tailIdleTimeout is longer than the time for which an etcd port waits at the leader instead.
	tailIdleTimeout = kv.Instant(5 * time.Second)
)

func (s *tails) of(r *replica) *tail {
	for _, t := range s.open {
		if t.rep == r {
			return t
		}
	}
	return nil
}

func (s *tails) admit(r *replica, id RequestID, q *kv.Changes) {
	p, t := tailPoll{id, q, s.loop.now.Add(q.Wait)}, s.of(r)
	if t == nil && len(s.open) < tailsMax {
		t = &tail{Tail: r.revisioned.NewTail(r.group.Commit()), rep: r}
		s.open = append(s.open, t)
	}
	if t == nil || len(t.waiting) == tailPollsMax {
		s.decline(r, p)
		return
	}
	t.usedAt, t.lagging = s.loop.now, t.lagging && q.After > t.Newest()
	if t.Applied(r.group.Applied()); !s.serve(t, p) {
		t.waiting = append(t.waiting, p)
	}
}

// serve responds to a request, unless it must wait, and reports whether it did.
func (s *tails) serve(t *tail, p tailPoll) bool {
	switch {
	case t.lagging || !t.Covers(p.q):
		s.decline(t.rep, p)
	case p.q.After < t.Newest():
		task := t.Read(p.q)
		task.Request, task.Partition, task.Term = p.id, t.rep.group.Partition(), t.rep.group.Term()
		s.loop.out.Reads = append(s.loop.out.Reads, t.rep.bareRead(task))
	case s.loop.now >= p.until:
		t.lagging = p.q.After > t.Newest()
		s.decline(t.rep, p)
	default:
		return false
	}
	return true
}

func (s *tails) serveWaiting(t *tail) {
	t.waiting = slices.DeleteFunc(t.waiting, func(p tailPoll) bool { return s.serve(t, p) })
}

// decline sends a response that makes no progress, after which the sender asks the leader.
func (s *tails) decline(r *replica, p tailPoll) {
	s.requests.reply(p.id, &kv.Response{Term: r.group.Term(), Revised: &kv.RevisedAnswer{Revision: p.q.After}}, nil)
}

// committed passes a replica's committed entries to its tail, if it has one.
func (s *tails) committed(r *replica, entries []*raftpb.Entry) {
	t := s.of(r)
	if t == nil {
		return
	}
	t.Applied(r.group.Applied())
	for _, e := range entries {
		if r.leading || e.GetType() == raftpb.EntryNormal && len(e.GetData()) > 0 && !t.Add(kv.LogIndex(e.GetIndex()), e.GetData()) {
			s.drop(r)
			return
		}
	}
	s.serveWaiting(t)
}

// drop discards a replica's tail, if it has one.
func (s *tails) drop(r *replica) {
	if t := s.of(r); t != nil {
		for _, p := range t.waiting {
			s.decline(r, p)
		}
		s.open = slices.DeleteFunc(s.open, func(o *tail) bool { return o == t })
	}
}

func (s *tails) cancel(id RequestID) {
	for _, t := range s.open {
		t.waiting = slices.DeleteFunc(t.waiting, func(p tailPoll) bool { return p.id == id })
	}
}

// tick ends the waits that have timed out, and discards the tails that are no longer used.
func (s *tails) tick() {
	s.open = slices.DeleteFunc(s.open, func(t *tail) bool {
		s.serveWaiting(t)
		return len(t.waiting) == 0 && s.loop.now-t.usedAt > tailIdleTimeout
	})
}
