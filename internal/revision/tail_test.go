package revision

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// follow executes a request, and passes its entries to a tail.
func (w *world) follow(tail *Tail, q *kv.Revised) (ok bool) {
	from := len(w.log)
	w.ok(q)
	for i := from; i < len(w.log); i++ {
		if !tail.Add(w.index(i+1), w.log[i]) {
			return false
		}
		tail.Applied(w.index(i + 1))
	}
	return true
}

func (w *world) readTail(tail *Tail, q *kv.Changes) *kv.RevisedAnswer {
	w.requests++
	task := tail.Read(q)
	task.Request, task.Partition = w.requests, testPartition
	w.Read(task)
	w.settle()
	return w.answers[w.requests].answer
}

func TestTailLeavesCompactedPreviousValuesToTheLeader(t *testing.T) {
	w := newWorld(t, Options{})
	tail := w.p.NewTail(0)
	for _, v := range []string{"1", "2", "3"} {
		w.follow(tail, then(put("k", v)))
	}
	q := &kv.Changes{Keys: one("k"), After: 2, Previous: true}
	if a := w.readTail(tail, q); a.Revision != 4 || len(a.Changes) != 2 || string(a.Changes[0].Previous.Value) != "1" {
		t.Errorf("before the compaction: %+v", a)
	}
	w.follow(tail, &kv.Revised{Compact: &kv.Compact{Revision: 4}})
	if a := w.readTail(tail, q); a.Revision != q.After || len(a.Changes) != 0 {
		t.Errorf("after the compaction: %+v, want no progress", a)
	}
}

func TestTailKeepsOnlyTheNewestEntries(t *testing.T) {
	w := newWorld(t, Options{})
	tail := w.p.NewTail(0)
	for i := range 6 {
		if !w.follow(tail, then(put(fmt.Sprint(i), strings.Repeat("v", tailBytesMax/4)))) {
			t.Fatalf("the tail ended at entry %d", i)
		}
	}
	if tail.Covers(&kv.Changes{After: 3}) || !tail.Covers(&kv.Changes{After: 4}) || len(tail.latest) != 0 {
		t.Errorf("the tail starts after revision %d, want 4, and has %d unapplied keys", tail.ring.from, len(tail.latest))
	}
}

func TestTailEnds(t *testing.T) {
	entry := func(c command.Command) []byte {
		return command.AppendBytes([]byte{command.Format}, command.Append(nil, &c))
	}
	revise := func(r kv.Revision, bytes int) []byte {
		c := change{KeyValue: kv.KeyValue{Key: key("k"), Value: make([]byte, bytes), CreateRevision: r, ModRevision: r, Version: 1}}
		return entry(command.Command{Kind: command.KindRevise, Revision: r, Versions: []command.Version{version(nil, &c)}})
	}
	for name, data := range map[string][]byte{
		"a gap":                   revise(4, 1),
		"too much unapplied data": revise(3, tailBytesMax/2),
		"unlisted changes":        entry(command.Command{Kind: command.KindRevoke, Revision: 3, Attached: key("l")}),
		"a truncated entry":       revise(3, 1)[:20],
	} {
		tail := New(testPartition, Options{}, nil).NewTail(0)
		if !tail.Add(1, revise(2, tailBytesMax/2)) || tail.Add(2, data) {
			t.Errorf("the tail did not end at %s", name)
		}
	}
}

// The previous value of a change may be in an entry that the engine does not have yet.
func TestTailLinksUnappliedChanges(t *testing.T) {
	leader, behind := newWorld(t, Options{}), newWorld(t, Options{})
	tail := behind.p.NewTail(0)
	for _, o := range []kv.Operation{put("k", "1"), put("k", "2"), {Delete: &kv.RevisionDelete{Keys: one("k")}}, put("k", "3")} {
		leader.ok(then(o))
		tail.Add(leader.index(len(leader.log)), leader.log[len(leader.log)-1])
	}
	var got string
	for _, c := range behind.readTail(tail, &kv.Changes{Keys: one("k"), After: 1, Previous: true}).Changes {
		if c.Previous == nil {
			got += "none "
		} else {
			got += text([]kv.KeyValue{*c.Previous})
		}
	}
	if want := "none k=1@2/2#1 k=2@2/3#2 none "; got != want {
		t.Errorf("the previous values are %q, want %q", got, want)
	}
}
