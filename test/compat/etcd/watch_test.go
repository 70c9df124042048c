package etcd

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// events reads a watch until it has told so many events, and gives them as lines.
func (u *user) events(w clientv3.WatchChan, count int) string {
	u.t.Helper()
	var lines []string
	for len(lines) < count {
		r := u.response(w)
		u.check(r.Err())
		for _, e := range r.Events {
			if e.Kv.ModRevision > r.Header.Revision {
				u.t.Errorf("an answer at revision %d tells of %d", r.Header.Revision, e.Kv.ModRevision)
			}
			lines = append(lines, u.event(e))
		}
	}
	return strings.Join(lines, "\n")
}

// event is "put ROW" or "delete KEY at REVISION", and what was there before if that was asked for.
func (u *user) event(e *clientv3.Event) string {
	line := "put " + u.row(e.Kv)
	if e.Type == clientv3.EventTypeDelete {
		line = fmt.Sprintf("delete %s at %d", e.Kv.Key, e.Kv.ModRevision-u.began)
	}
	if e.PrevKv != nil {
		line += ", was " + u.row(e.PrevKv)
	}
	return line
}

// response is the next one of a watch.
func (u *user) response(w clientv3.WatchChan) clientv3.WatchResponse {
	u.t.Helper()
	select {
	case r, ok := <-w:
		if !ok {
			u.t.Fatal("the watch has ended")
		}
		return r
	case <-u.ctx.Done():
		u.t.Fatal("the watch says nothing")
	}
	panic("not reached")
}

// watch begins a watch, and returns when the store has it: it will tell of all that changes from now on.
func (u *user) watch(key string, opts ...clientv3.OpOption) clientv3.WatchChan {
	u.t.Helper()
	w := u.Watch(u.ctx, key, append(opts, clientv3.WithCreatedNotify())...)
	if r := u.response(w); !r.Created {
		u.t.Fatalf("the first answer of a watch is %+v", r)
	}
	return w
}

func (u *user) saw(want, got string) {
	u.t.Helper()
	if got != want {
		u.t.Errorf("the watch told of:\n%s\nwant:\n%s", got, want)
	}
}

func lines(all ...string) string { return strings.Join(all, "\n") }

// TestWatch: a watch tells of each change of its keys, in the order of revisions, and of no others.
func TestWatch(t *testing.T) {
	u := newUser(t)
	one, some, all := u.watch("b"), u.watch("b", clientv3.WithRange("d")), u.watch("", clientv3.WithPrefix())
	u.put("a", "1")
	u.put("b", "1")
	u.put("c", "1")
	u.delete("a", clientv3.WithFromKey())
	u.delete("absent")
	u.put("d", "1")
	u.put("b", "2")
	u.saw(lines("put b=1 2-2.1", "delete b at 4", "put b=2 6-6.1"), u.events(one, 3))
	u.saw(lines("put b=1 2-2.1", "put c=1 3-3.1", "delete b at 4", "delete c at 4", "put b=2 6-6.1"), u.events(some, 5))
	u.saw(lines("put a=1 1-1.1", "put b=1 2-2.1", "put c=1 3-3.1", "delete a at 4", "delete b at 4", "delete c at 4", "put d=1 5-5.1", "put b=2 6-6.1"),
		u.events(all, 8))
}

// TestWatchFrom: a watch can begin at a revision of the past, and goes on with what is new.
func TestWatchFrom(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	u.put("a", "2")
	u.delete("a")
	u.put("b", "1")
	w := u.watch("", clientv3.WithPrefix(), clientv3.WithRev(u.began+2))
	u.saw(lines("put a=2 1-2.2", "delete a at 3", "put b=1 4-4.1"), u.events(w, 3))
	u.put("a", "3")
	u.saw("put a=3 5-5.1", u.events(w, 1))
}

// TestWatchFuture: a watch from a revision that is still to come does not tell of earlier ones.
func TestWatchFuture(t *testing.T) {
	u := newUser(t)
	w := u.watch("a", clientv3.WithRev(u.began+3))
	for i := range 4 {
		u.put("a", fmt.Sprint(i+1))
	}
	u.saw(lines("put a=3 1-3.3", "put a=4 1-4.4"), u.events(w, 2))
}

// TestWatchOptions: what was there before, and events of one kind only.
func TestWatchOptions(t *testing.T) {
	u := newUser(t)
	previous, puts, deletes := u.watch("a", clientv3.WithPrevKV()), u.watch("a", clientv3.WithFilterDelete()), u.watch("a", clientv3.WithFilterPut(), clientv3.WithPrevKV())
	u.put("a", "1")
	u.put("a", "2")
	u.delete("a")
	u.put("a", "3")
	u.delete("a")
	u.saw(lines("put a=1 1-1.1", "put a=2 1-2.2, was a=1 1-1.1", "delete a at 3, was a=2 1-2.2", "put a=3 4-4.1", "delete a at 5, was a=3 4-4.1"),
		u.events(previous, 5))
	u.saw(lines("put a=1 1-1.1", "put a=2 1-2.2", "put a=3 4-4.1"), u.events(puts, 3))
	u.saw(lines("delete a at 3, was a=2 1-2.2", "delete a at 5, was a=3 4-4.1"), u.events(deletes, 2))
}

// TestWatchWhole: what one transaction has changed comes in one answer, in the order of its steps.
func TestWatchWhole(t *testing.T) {
	u := newUser(t)
	live := u.watch("", clientv3.WithPrefix())
	const count = 100
	var ops []clientv3.Op
	var want []string
	for i := range count {
		key := fmt.Sprintf("key%02d", (i*37)%count)
		ops = append(ops, clientv3.OpPut(key, "1"))
		want = append(want, "put "+key+"=1 1-1.1")
	}
	u.commit(u.Txn(u.ctx).Then(ops...))
	for name, w := range map[string]clientv3.WatchChan{
		"as it happens": live, "later": u.watch("", clientv3.WithPrefix(), clientv3.WithRev(u.began+1)),
	} {
		r := u.response(w)
		var got []string
		for _, e := range r.Events {
			got = append(got, u.event(e))
		}
		if lines(got...) != lines(want...) {
			t.Errorf("%s, the first answer has %d events:\n%s", name, len(got), lines(got...))
		}
	}
}

// TestWatchLarge: revisions that make a long answer, with what was there before, arrive whole, in pieces or not.
func TestWatchLarge(t *testing.T) {
	u := newUser(t)
	const keys, size = 4, 300 << 10
	change := func(letter string) {
		var ops []clientv3.Op
		for i := range keys {
			ops = append(ops, clientv3.OpPut(fmt.Sprint(i), strings.Repeat(letter, size)))
		}
		u.commit(u.Txn(u.ctx).Then(ops...))
	}
	change("a")
	change("b")
	change("c")
	for _, opts := range [][]clientv3.OpOption{{clientv3.WithFragment()}, {}} {
		w := u.watch("", append(opts, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(u.began+2))...)
		for seen := 0; seen < 2*keys; {
			r := u.response(w)
			if len(r.Events)%keys != 0 {
				t.Errorf("an answer has %d events: a revision was parted", len(r.Events))
			}
			for _, e := range r.Events {
				letter := "bc"[seen/keys : seen/keys+1]
				if string(e.Kv.Value) != strings.Repeat(letter, size) || len(e.PrevKv.Value) != size {
					t.Fatalf("event %d has %d and %d bytes", seen, len(e.Kv.Value), len(e.PrevKv.Value))
				}
				seen++
			}
		}
	}
}

// TestWatchProgress: who asks how far the watches are is told a revision up to which nothing is missing.
func TestWatchProgress(t *testing.T) {
	u := newUser(t)
	w := u.watch("a")
	u.put("a", "1")
	u.put("b", "1") // nothing that the watch tells of
	u.saw("put a=1 1-1.1", u.events(w, 1))
	for {
		u.check(u.RequestProgress(u.ctx))
		r := u.response(w)
		if !r.IsProgressNotify() {
			t.Fatalf("the answer is %+v", r)
		}
		if r.Header.Revision == u.began+2 {
			return
		}
	}
}

// TestWatchCompacted: a watch from before a compaction ends, and says where one can begin. At the compaction itself one still can.
func TestWatchCompacted(t *testing.T) {
	u := newUser(t)
	u.put("a", "1")
	u.put("a", "2")
	u.delete("a")
	u.put("a", "3")
	_, err := u.Compact(u.ctx, u.began+3)
	u.check(err)

	w := u.Watch(u.ctx, "a", clientv3.WithRev(u.began+2))
	r := u.response(w)
	u.fails(rpctypes.ErrCompacted, r.Err())
	u.at(3, r.CompactRevision)
	if _, open := <-w; open {
		t.Error("the watch goes on")
	}
	u.saw(lines("delete a at 3", "put a=3 4-4.1"), u.events(u.watch("a", clientv3.WithRev(r.CompactRevision)), 2))
}

// TestWatchCancel: who cancels a watch sees it end, and the others of the same client go on.
func TestWatchCancel(t *testing.T) {
	u := newUser(t)
	ctx, cancel := context.WithCancel(u.ctx)
	other, w := u.watch("a"), u.Watch(ctx, "a")
	u.put("a", "1")
	u.events(w, 1)
	cancel()
	for r := range w {
		if len(r.Events) > 0 || r.Err() != nil {
			t.Errorf("after it was cancelled, the watch said %+v", r)
		}
	}
	u.put("a", "2")
	u.saw(lines("put a=1 1-1.1", "put a=2 1-2.2"), u.events(other, 2))
}

// TestWatchMany: a thousand watches of one client, some from the past, all see everything once.
func TestWatchMany(t *testing.T) {
	u := newUser(t)
	const watches = 1000
	u.put("a", "1")
	u.put("a", "2")
	var all []clientv3.WatchChan
	for i := range watches {
		all = append(all, u.Watch(u.ctx, "a", clientv3.WithRev(u.began+1+int64(i%2))))
	}
	u.put("a", "3")
	want := lines("put a=1 1-1.1", "put a=2 1-2.2", "put a=3 1-3.3")
	for i, w := range all {
		if i%2 == 0 {
			u.saw(want, u.events(w, 3))
		} else {
			u.saw(want[strings.Index(want, "\n")+1:], u.events(w, 2))
		}
	}
}

// TestWatchNext: who has read a key watches from the next revision on, and is not told again what it has read.
func TestWatchNext(t *testing.T) {
	for i := range 20 {
		u := newUser(t) // by itself, so that its watch is the first one of its member for a while
		u.put("a", fmt.Sprint(i))
		read := u.put("b", "1").Header.Revision
		w := u.watch("a", clientv3.WithRev(read))
		u.delete("a")
		u.saw("delete a at 3", u.events(w, 1))
		u.check(u.Close())
	}
}
