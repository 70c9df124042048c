package partition

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// follower holds the state of a script's follower read, which uses the leader's engine.
type follower struct {
	task *view.Task
}

// follow runs a follower read until it has a response or waits for anchors.
func (s *story) follow(d *datadriven.TestData) {
	switch d.Cmd {
	case "follow":
		w, q := s.words(d), &kv.Request{Partition: testPartition}
		if w[0] == "scan" {
			q.Scan = &kv.Scan{Span: kv.Span{Start: kv.Key(w[1]), End: kv.Key(w[2])}, Keys: s.number(d, "keys", 0)}
		} else {
			q.Read = &kv.Read{}
			for _, k := range w[1:] {
				q.Read.Keys = append(q.Read.Keys, kv.Key(k))
			}
		}
		at, applied := s.stampArg(d, "at", 0), s.number(d, "applied", int(s.machine.State().Applied))
		s.follower.task = view.FollowerTask(s.request(d), q, at, s.observed, kv.ReplicaID(s.number(d, "replica", 1)), kv.LogIndex(applied))
		s.followOn()
	case "anchor":
		resp, err := s.parseAnswer(d, d.CmdArgs[1])
		if !s.follower.task.Answered(s.atoi(d.CmdArgs[0].Key), resp, err) {
			s.say("r%d: for the leader", s.follower.task.Request)
		} else if t, ok := s.follower.task.Again(); ok {
			s.follower.task = t
			s.followOn()
		}
	}
}

func (s *story) followOn() {
	t := s.follower.task
	res := s.execute(t)
	if !t.Unanswered(res) {
		s.say("r%d: %s", t.Request, answer(res.Response, res.Err))
		return
	}
	qs, ok := t.Questions(res)
	if !ok {
		s.say("r%d: for the leader", t.Request)
	}
	for i, q := range qs {
		s.say("question %d to p%d: %s", i, q.Partition, describeCall(q))
	}
}

// parseAnswer returns the response to a call that a script's command describes.
func (s *story) parseAnswer(d *datadriven.TestData, a datadriven.CmdArg) (resp *kv.Response, err *kv.Error) {
	resp = &kv.Response{Term: kv.Term(s.number(d, "term", 1))}
	switch a.Key {
	case "ok", "undecided":
	case "never":
		return nil, kv.Errorf(kv.Aborted, "scripted failure")
	case "full":
		return nil, NoRoom(kv.Errorf(kv.Unavailable, "scripted failure"))
	case "unmet":
		return nil, &kv.Error{Kind: kv.Expectation, Key: kv.Key(a.Vals[0]), Partition: kv.PartitionID(s.number(d, "p", 8))}
	case "aborted":
		resp.Outcome = kv.OutcomeAborted
	case "committed":
		resp.Outcome, resp.Timestamp = kv.OutcomeCommitted, s.stamp(a.Vals[0])
	default:
		for k := kv.Kind(1); k <= kv.KindMax; k++ {
			if strings.ReplaceAll(k.String(), " ", "-") == a.Key {
				return nil, kv.Errorf(k, "scripted failure")
			}
		}
		s.t.Fatalf("%s: unknown answer %q", d.Pos, a.Key)
	}
	return resp, nil
}

// TestFollowLocksMax checks that a follower read queries the anchors of up to FollowLocksMax locks.
// With more locks, it stops its search early and passes the read to the leader.
func TestFollowLocksMax(t *testing.T) {
	w := ledWorld(t, Options{})
	var all []kv.Key
	lock := func(id, n int) {
		t.Helper()
		q := &kv.Prepare{Attempt: kv.Attempt{ID: testID(id), Term: 1, AsOf: 1, Partition: testPartition + 1, Anchor: kv.Key("a")}}
		for range n {
			key := kv.Key(fmt.Sprintf("k%06d", len(all)))
			all = append(all, key)
			q.Writes = append(q.Writes, kv.Write{Kind: kv.WritePut, Key: key, Value: []byte("v")})
		}
		if _, err := w.ask(&kv.Request{Prepare: q}); err != nil {
			t.Fatal(err)
		}
	}
	read := func(q *kv.Request) (*view.Task, *view.Result) {
		q.Partition = testPartition
		task := view.FollowerTask(1, q, 100, w.observed, 1, w.machine.State().Applied)
		return task, w.execute(task)
	}
	scan := &kv.Request{Scan: &kv.Scan{Span: w.desc.Span}}
	lock(1, view.FollowLocksMax)
	for name, q := range map[string]*kv.Request{"scan": scan, "read": {Read: &kv.Read{Keys: slices.Clone(all)}}} {
		task, res := read(q)
		questions, ok := task.Questions(res)
		if !ok || len(questions) != 1 || len(res.Locks) != view.FollowLocksMax {
			t.Fatalf("%s: %d locks, %d questions, %t; %v", name, len(res.Locks), len(questions), ok, res.Err)
		}
		if !task.Answered(0, &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: 50}, nil) {
			t.Fatalf("%s: the anchor's response was rejected", name)
		}
		again, ok := task.Again()
		if !ok {
			t.Fatalf("%s: the read still waits for a response", name)
		}
		if res := w.execute(again); res.Err != nil || len(res.Response.Rows) != view.FollowLocksMax {
			t.Fatalf("%s: got %v, %+v; want FollowLocksMax rows", name, res.Err, res.Response)
		}
	}
	lock(2, 2)
	for name, q := range map[string]*kv.Request{"scan": scan, "read": {Read: &kv.Read{Keys: all[1:]}}} {
		task, res := read(q)
		questions, ok := task.Questions(res)
		if ok || questions != nil || len(res.Locks) != view.FollowLocksMax+1 {
			t.Errorf("%s: %d locks, %d questions, %t", name, len(res.Locks), len(questions), ok)
		}
	}
}
