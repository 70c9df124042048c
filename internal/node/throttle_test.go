package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/replication"
)

// TestPressureOfAQuorum shows rule S21: one follower's engine slows down nobody.
func TestPressureOfAQuorum(t *testing.T) {
	w := newLittered(t, 0)
	w.run(2 * time.Second)
	leader, _ := w.leads(w.parts[0])
	n := w.nodes[leader]
	for engines, want := range map[[3]int]int{{0, 0, 7}: 0, {0, 2, 7}: 2, {3, 0, 0}: 3, {}: 0} {
		for i, pressure := range engines {
			w.nodes[(leader+i)%3].EnginePressure(w.now, pressure)
		}
		w.run(time.Second)
		if got := n.throttle.pressure(n.loop.replicas[w.parts[0]]); got != want {
			t.Errorf("the leader's and the followers' engines at %v give the pressure %d, want %d", engines, got, want)
		}
	}
}

// TestThrottleKeepsItsRate has writers repeat a write as soon as it is admitted, in simulated time.
func TestThrottleKeepsItsRate(t *testing.T) {
	for _, c := range []struct{ pressure, writers, bytes int }{{7, 64, 200}, {5, 1000, 200}, {3, 8, 1 << 20}, {7, 1, 100 << 10}} {
		l, r := &loop{}, &replica{leadership: leadership{rebuilding: rebuilding{pressure: c.pressure}}}
		x := throttle{loop: l, space: &space{retention: &retention{}}}
		put := &kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: kv.MakeKey(1, nil), Value: make([]byte, c.bytes)}}}}
		writes := 0
		for ; l.now < kv.Instant(20*time.Second); l.now = l.now.Add(tickEvery) {
			x.waiting = slices.DeleteFunc(x.waiting, func(w delayedWrite) bool { return w.until <= l.now })
			for ; len(x.waiting) < c.writers; writes++ {
				x.delay(r, 1, put)
			}
		}
		if share := float64(writes*(c.bytes+throttleKeyBytes)) / 20 / float64(int(throttleBytes)>>c.pressure); share < 0.9 || share > 1.2 {
			t.Errorf("%+v: the writers get %.2f of the rate", c, share)
		}
		for _, lease := range []*kv.LeaseRequest{{Renew: []kv.LeaseID{1}}, {Grant: &kv.LeaseGrant{}}} {
			if x.delay(r, 2, &kv.Request{Revisioned: &kv.RevisionedRequest{Lease: lease}}) {
				t.Errorf("%+v is delayed", lease)
			}
		}
	}
}

// TestRebuildOutrunsTheWriters has a learner apply a third of what unthrottled writers append.
func TestRebuildOutrunsTheWriters(t *testing.T) {
	var x rebuilding
	for kept, want := range map[float64]int{0.4: 0, 0.75: 4, 1: mvcc.PressureMax} {
		if got := x.next(replication.FollowerLog{SnapshotPending: true}, 100, kept).pressure; got != want {
			t.Errorf("with %v of the log's limit in use, the pressure is %d, want %d", kept, got, want)
		}
	}
	f, commit := replication.FollowerLog{Streaming: true, Match: 1}, kv.LogIndex(100_000)
	for reviews := 0; f.Match < commit; reviews++ {
		if x = x.next(f, commit, 0); reviews > 100 {
			t.Fatalf("the learner does not catch up: %+v", x)
		}
		f.Match, commit = f.Match+10_000, commit+30_000>>x.pressure
	}
	for range mvcc.PressureMax + 2 {
		x = x.next(f, 2*commit, 0)
	}
	if x.pressure != 0 {
		t.Errorf("a learner that makes no progress keeps the pressure %d", x.pressure)
	}
}

func TestBulkWritesWaitForTheApplier(t *testing.T) { bulkWritesWaitForTheApplier(t) }

// bulkWritesWaitForTheApplier shows rule S23, with appliers that stand still.
func bulkWritesWaitForTheApplier(t testing.TB) {
	w := newLittered(t, 0)
	w.run(2 * time.Second)
	leader, term := w.leads(w.parts[0])
	var queued [3][]*Apply
	w.takeApplies = func(i int, work []*Apply) { queued[i] = append(queued[i], work...) }
	remove := func(keys int, expect kv.Expect, reads ...kv.ReadMark) RequestID {
		w.nextID++
		c := &kv.Commit{ID: txid(uint64(w.nextID)), Term: term, AsOf: w.nodes[leader].Observed()}
		if len(reads) > 0 {
			c.Start, c.Reads = c.AsOf, reads
		}
		for i := range keys {
			key := kv.MakeHashKey(w.space, 0, fmt.Appendf(nil, "%d/%04d", w.nextID, i))
			c.Writes = append(c.Writes, kv.Write{Kind: kv.WriteDelete, Key: key, Expect: expect})
		}
		w.nodes[leader].Request(w.now, w.nextID, &kv.Request{Partition: w.parts[0], Commit: c}, nil)
		return w.nextID
	}
	check := func(what string, id RequestID, want bool) {
		t.Helper()
		w.run(5 * tickEvery)
		if r, got := w.replies[id]; got != want || r.Err != nil {
			t.Fatalf("%s: acknowledged is %v, want %v; error: %v", what, got, want, r.Err)
		}
	}

	check("the first bulk write", remove(bulkKeysMin, kv.Expect{}), true)
	w.run(applyDelayMax)
	held := remove(bulkKeysMin, kv.Expect{})
	check("a smaller write", remove(bulkKeysMin-1, kv.Expect{}), true)
	check("a conditional write", remove(bulkKeysMin, kv.Expect{Kind: kv.ExpectAbsent}), true)
	read := kv.ReadMark{Key: kv.MakeHashKey(w.space, 0, []byte("read"))}
	check("a write that may hold claims", remove(bulkKeysMin, kv.Expect{}, read), true)
	check("a bulk write ahead of the applier", held, false)
	w.run(writeDelayMax)
	check("that write after the longest delay", held, true)

	held = remove(bulkKeysMin, kv.Expect{})
	check("the next bulk write", held, false)
	canceled := remove(bulkKeysMin, kv.Expect{})
	w.nodes[leader].Cancel(w.now, canceled, w.parts[0])
	w.apply(leader, queued[leader])
	check("that write once the leader's applier has caught up", held, true)
	check("a canceled write", canceled, false)

	w.run(applyDelayMax)
	held = remove(bulkKeysMin, kv.Expect{})
	expires := w.now.Add(writeDelayMax)
	check("a bulk write before a leader change", held, false)
	next := (leader + 1) % len(w.nodes)
	w.apply(next, queued[next])
	w.tell(leader, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: w.parts[0], To: kv.NodeID(next + 1)}})
	w.run(5 * tickEvery)
	if err := w.replies[held].Err; err == nil || err.Kind != kv.NotLeader || w.now >= expires {
		t.Fatalf("%v before its delay ends, the former leader has responded %v, want NotLeader", time.Duration(expires-w.now), err)
	}
}

func TestRebuildSlowsAllNewWork(t *testing.T) { rebuildSlowsAllNewWork(t) }

// rebuildSlowsAllNewWork shows rule S25: each kind of request that writes the log is kept near the
// rate, although far more of them arrive and none waits for another.
func rebuildSlowsAllNewWork(t testing.TB) {
	f := newFollowed(t)
	n := f.nodes[f.leader]
	r, x := n.loop.replicas[f.p], &n.throttle
	r.rebuilding.pressure = mvcc.PressureMax
	const bytes, seconds = 100 << 10, 10
	key := slices.Concat(f.key, make([]byte, bytes))
	a := kv.Attempt{ID: txid(900), Term: 1}
	remove, read := []kv.Write{{Kind: kv.WriteDelete, Key: key}}, []kv.ReadMark{{Key: key}}
	admitted := func(req *kv.Request) (share float64) {
		x.waiting, x.spent, x.excess = nil, 0, 0
		for range seconds * time.Second / tickEvery {
			n.loop.now = n.loop.now.Add(tickEvery)
			x.waiting = slices.DeleteFunc(x.waiting, func(w delayedWrite) bool { return w.until <= n.loop.now })
			n.loop.out.Replies = nil
			if x.delay(r, 1, req); len(n.loop.out.Replies) == 0 {
				share += float64(bytes) / seconds / (throttleBytes >> mvcc.PressureMax)
			}
		}
		return share
	}
	for name, req := range map[string]*kv.Request{
		"deletions":             {Commit: &kv.Commit{ID: a.ID, Writes: remove}},
		"the anchor's reads":    {Commit: &kv.Commit{ID: a.ID, Reads: read, Parts: make([]kv.Part, 1)}},
		"prepared writes":       {Prepare: &kv.Prepare{Attempt: a, Writes: remove}},
		"shared locks":          {Prepare: &kv.Prepare{Attempt: a, Reads: read}},
		"shared locks on spans": {Prepare: &kv.Prepare{Attempt: a, Spans: []kv.Span{{Start: key}}}},
	} {
		if share := admitted(req); share < 0.9 || share > 2.2 {
			t.Fatalf("%s get %.2f of the rate", name, share)
		}
	}
	for name, req := range map[string]*kv.Request{
		"a Stage":                {Stage: &kv.Stage{ID: a.ID}},
		"a Resolve":              {Resolve: &kv.Resolve{ID: a.ID}},
		"a recheck":              {Prepare: &kv.Prepare{Reads: read}},
		"a commit's local reads": {Commit: &kv.Commit{ID: a.ID, Reads: read}},
	} {
		if x.delay(r, 1, req) {
			t.Fatalf("%s is delayed", name)
		}
	}
}

// TestRescuesBecomeRare shows rule S26, with a voter that needs a snapshot every minute for a day.
// A voter needs no snapshot while it is rescued, which does not show that it has recovered.
func TestLongRescueIsRemembered(t *testing.T) {
	const voter, length = 2, 2 * rescueMemory
	var rs rescues
	now := kv.Instant(time.Second)
	rs.copied(now, voter)
	rs.requested(now, voter, length)
	now = now.Add(length)
	for range 2 {
		rs.requested(now, voter, length)
		rs.copied(now, voter)
	}
	if rs.active(now, voter) {
		t.Error("one rescue follows another")
	}
}

func TestRebuildDelaysNoReceiptQuery(t *testing.T) {
	r := &replica{leadership: leadership{rebuilding: rebuilding{pressure: mvcc.PressureMax}}}
	x := throttle{loop: &loop{now: 1}, space: &space{retention: &retention{}}}
	put := &kv.RevisionPut{Key: []byte("k"), Value: make([]byte, 1<<20)}
	write := &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: put}}}}
	x.charge(r, &kv.Request{Revisioned: write})
	query := &kv.Request{Revisioned: &kv.RevisionedRequest{Receipt: &kv.ReceiptQuery{Write: write}}}
	if wait, admitted := x.charge(r, query); !admitted || wait > 0 {
		t.Errorf("the query waits %v, and admitted is %v", wait, admitted)
	}
}

func TestRescuesBecomeRare(t *testing.T) {
	const voter, length = 2, 5 * time.Minute
	var rs rescues
	var now kv.Instant
	var begun []int
	for minute := range 24 * 60 {
		before := rs.active(now, voter)
		if rs.requested(now, voter, length); !before && rs.active(now, voter) {
			begun = append(begun, minute)
		}
		now = now.Add(time.Minute)
		rs.copied(now, voter)
	}
	if want := []int{1, 16, 41, 86, 171, 336, 661, 1306}; !slices.Equal(begun, want) {
		t.Errorf("rescues began in the minutes %v, want %v", begun, want)
	}
	now = now.Add(rescueMemory + time.Minute)
	for _, second := range []bool{false, true} {
		if rs.requested(now, voter, length); rs.active(now, voter) != second {
			t.Errorf("after an hour without snapshots, second=%v, and the rescues are %+v", second, rs)
		}
		rs.copied(now, voter)
	}
}
