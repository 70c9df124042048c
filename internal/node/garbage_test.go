package node

import (
	"errors"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// littered is a trio with a keyspace of two partitions, whose wall clocks advance by an hour per
// minute.
type littered struct {
	*trio
	core  int
	space kv.KeyspaceID
	parts []kv.PartitionID
}

func newLittered(t testing.TB, retention time.Duration) *littered {
	w := &littered{trio: newTrioWith(t, func(c *Config) { c.Core.ClockJumpMax, c.RetainInterval = 24*time.Hour, time.Second })}
	w.run(4 * time.Second)
	w.core, _ = w.leads(kv.SystemPartition)
	if r := w.tell(w.core, &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "k", Scheme: kv.SchemeHash, Partitions: 2, Retention: retention}}); r.Err != nil {
		t.Fatal(r.Err)
	}
	for _, p := range w.tell(w.core, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: "k"}}).Response.Topology.Partitions {
		w.parts, w.space = append(w.parts, p.Descriptor.Partition), p.Descriptor.Keyspace
	}
	return w
}

// pass advances cluster time by the given amount, at one minute per second.
func (w *littered) pass(d time.Duration) {
	for range int(d / time.Minute) {
		w.ahead += 59_000
		w.run(time.Second)
	}
}

func (w *littered) gc(p kv.PartitionID) (kv.Timestamp, kv.LogIndex) {
	i, _ := w.leads(p)
	r := w.nodes[i].loop.replicas[p]
	return r.applied.gc, r.group.Applied()
}

// TestNoPassWithoutGarbage checks that a partition without overwritten versions gets neither a GC
// threshold nor a collection. A partition with old versions is collected once, until it has new
// garbage.
func TestNoPassWithoutGarbage(t *testing.T) {
	w := newLittered(t, 0)
	p := w.parts[0]
	w.commit(p, w.space, 500, kv.WritePut)
	w.pass(100 * time.Minute)
	if g, _ := w.gc(p); g != 0 || len(w.passes) != 0 {
		t.Fatalf("without garbage the GC threshold is %v, and there are passes: %v", g, w.passes)
	}
	w.commit(p, w.space, 100, kv.WritePut)
	w.commit(p, w.space, 50, kv.WriteDelete)
	w.pass(50 * time.Minute)
	if len(w.passes) != 0 {
		t.Fatalf("before the retention is over there are passes: %v", w.passes)
	}
	w.pass(30 * time.Minute)
	for i, e := range w.engines {
		m, err := e.Measure(kv.Keyspace{ID: w.space}.Span(), 0)
		if err != nil || m.Keys != 450 || m.Garbage != 0 {
			t.Errorf("on node %d there are %+v, %v", i+1, m, err)
		}
	}
	if n := len(w.passes); n < 3 || n > 9 {
		t.Errorf("%d passes for 200 versions on three replicas: %v", n, w.passes)
	}
	w.passes = nil
	g, index := w.gc(p)
	w.pass(5 * time.Hour)
	if now, at := w.gc(p); now != g || len(w.passes) != 0 || at > index+6 { // the outcome horizon may move
		t.Errorf("the GC threshold moves from %v to %v, the log from %d to %d, passes: %v", g, now, index, at, w.passes)
	}
	if _, ok, err := w.engines[0].ReplicaState(w.parts[1]); !ok || err != nil {
		t.Error(err)
	}
	if g, _ := w.gc(w.parts[1]); g != 0 {
		t.Errorf("an unused partition has the GC threshold %v", g)
	}
}

// TestNewLeaderCollects checks that a leader that has seen no write raises the GC threshold, and
// that the size accounts of all replicas are exact before and after the collection.
func TestNewLeaderCollects(t *testing.T) {
	w := newLittered(t, kv.RetentionMin)
	p := w.parts[0]
	check := func(garbage int64) {
		t.Helper()
		for i, e := range w.engines {
			span, stored, _ := w.nodes[i].StoredBytes(p)
			if m, err := e.Measure(span, 0); err != nil || m.Keys != 50 || m.Garbage != garbage || stored != m.Bytes+m.OldBytes {
				t.Errorf("node %d accounts for %d bytes, and has %+v, %v", i+1, stored, m, err)
			}
		}
	}
	w.commit(p, w.space, 100, kv.WritePut)
	w.commit(p, w.space, 50, kv.WriteDelete)
	w.run(300 * time.Millisecond)
	check(100)
	leader, _ := w.leads(p)
	if r := w.tell(leader, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: p, To: kv.NodeID((leader+1)%3 + 1)}}); r.Err != nil {
		t.Fatal(r.Err)
	}
	w.run(2 * time.Second)
	w.pass(60 * time.Minute)
	check(0)
}

// TestPassesFollowChanges shows rule S19 for a replica of a million versions and 100 MB.
func TestPassesFollowChanges(t *testing.T) {
	for _, c := range []struct {
		name            string
		versions, bytes int64
		age             time.Duration
		used            int64 // of the allowance
		want            bool
	}{
		{"one put", 1, 100, time.Hour, 0, false},
		{"a tenth, just now", 1e5, 1e7, 10 * time.Second, 0, false},
		{"a tenth", 1e5, 1e7, time.Minute, 0, true},
		{"a tenth, beyond the allowance", 1e5, 1e7, time.Minute, 1e9, false},
		{"many deletions, beyond the allowance", 3e5, 1e6, time.Minute, 1e9, true},
		{"a few large values, beyond the allowance", 30, 3e7, time.Minute, 1e9, true},
	} {
		r := &replica{sizing: sizing{known: true, written: mvcc.Tally{Versions: c.versions, Bytes: c.bytes}, logged: c.bytes}}
		r.applied.Counters = mvcc.Counters{Keys: 1e6, Bytes: 1e8}
		if m := (sizes{loop: &loop{now: kv.Instant(c.age)}, large: c.used}); m.admit(r) != c.want {
			t.Errorf("%s: a pass starts: %v", c.name, !c.want)
		}
	}
}

// TestCompactionWithinABurstStartsAPass overwrites a large value many times at the end of a long
// history, deletes it, and compacts at the current revision. The threshold then stays just below
// the last garbage.
func TestCompactionWithinABurstStartsAPass(t *testing.T) {
	e, err := mvcc.Open(mvcc.Options{FS: mvcc.NewMemFS(), Dir: "state"})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	const last = 1_000_000
	b, span := e.NewBatch(), kv.Keyspace{ID: 7}.Span()
	for at := kv.Timestamp(1); at < last-100; at += last / 50 {
		err = errors.Join(err, b.Put(kv.MakeKey(7, []byte("small")), at, kv.TxID{}, nil))
	}
	for at := kv.Timestamp(last - 100); at < last; at++ {
		err = errors.Join(err, b.Put(kv.MakeKey(7, []byte("large")), at, kv.TxID{}, make([]byte, 100<<10)))
	}
	err = errors.Join(err, b.Delete(kv.MakeKey(7, []byte("large")), last, kv.TxID{}), b.Commit())
	census := mvcc.NewCensus(span, 0)
	if done, failed := census.Step(e, span.End); !done || err != nil || failed != nil {
		t.Fatalf("the census did not finish: done %v, errors %v and %v", done, err, failed)
	}
	for threshold, want := range map[kv.Timestamp]bool{last / 2: false, last - 1: true} {
		r := &replica{sizing: sizing{known: true, found: *census}, garbage: gcState{threshold: threshold}}
		r.applied.Counters = mvcc.Counters{Keys: 5e5, Bytes: 1e7, Garbage: census.Garbage}
		if m := (sizes{loop: &loop{now: kv.Instant(3 * time.Minute)}}); m.admit(r) != want {
			t.Errorf("at threshold %d, a pass starts: %v; the debt is %+v", threshold, !want, r.dueGarbage())
		}
	}
}

// TestRetentionIsThatOfTheKeyspace checks that the GC threshold follows the keyspace's retention,
// and that a GC hold keeps it back.
func TestRetentionIsThatOfTheKeyspace(t *testing.T) {
	w := newLittered(t, kv.RetentionMin)
	p := w.parts[0]
	age := func() time.Duration {
		w.commit(p, w.space, 20, kv.WritePut)
		i, _ := w.leads(p)
		g, _ := w.gc(p)
		return time.Duration(w.nodes[i].Observed().UnixMillis()-g.UnixMillis()) * time.Millisecond
	}
	for range 10 {
		w.commit(p, w.space, 20, kv.WritePut)
		w.pass(5 * time.Minute)
	}
	if d := age(); d < kv.RetentionMin || d > kv.RetentionMin+10*time.Minute {
		t.Errorf("the GC threshold is %v behind", d)
	}
	if r := w.tell(w.core, &kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Name: "k", Retention: 2 * time.Hour}}); r.Err != nil {
		t.Fatal(r.Err)
	}
	w.run(6 * time.Second) // until the nodes know of it
	before, _ := w.gc(p)
	for range 10 {
		w.commit(p, w.space, 20, kv.WritePut)
		w.pass(5 * time.Minute)
	}
	if g, _ := w.gc(p); g != before {
		t.Errorf("the GC threshold has gone on from %v to %v, and two hours are to be kept", before, g)
	}
	held := w.nodes[w.core].Observed()
	for range 50 {
		w.commit(p, w.space, 20, kv.WritePut)
		if r := w.tell(w.core, &kv.AdminRequest{Hold: &kv.Hold{Timestamp: held}}); r.Err != nil {
			t.Fatal(r.Err)
		}
		w.pass(4 * time.Minute)
	}
	if g, _ := w.gc(p); g <= before || g > held {
		t.Errorf("while %v is held, the GC threshold is %v", held, g)
	}
	if d := age(); d < 3*time.Hour {
		t.Errorf("the GC threshold is %v behind, and something of more than three hours ago is held", d)
	}
}

// TestCeilingsOnlyRise checks that a Retain message that is late, or comes from a deposed leader,
// reverts nothing.
func TestCeilingsOnlyRise(t *testing.T) {
	var x retention
	own := func(d time.Duration) []core.KeyspaceRetention {
		return []core.KeyspaceRetention{{Keyspace: 1, Retention: d}}
	}
	for _, r := range []core.Retain{
		{Ceiling: 10, Revision: 5, Retentions: own(time.Hour)},
		{Ceiling: 30, Revision: 7, Retentions: own(2 * time.Hour)},
		{Ceiling: 20, Revision: 6, Retentions: own(3 * time.Hour)},
		{Ceiling: 0, Revision: 7, Retentions: own(4 * time.Hour)},
	} {
		x.update(&r)
	}
	if x.ceiling != 30 || x.own[1] != 4*time.Hour {
		t.Errorf("the settings are %+v, want a ceiling of 30 and a retention of 4 hours", x)
	}
}

// TestStepKeepsOutcomes shows rule T9 for the outcome horizon.
func TestStepKeepsOutcomes(t *testing.T) {
	l := &loop{observed: kv.MakeTimestamp(1_700_000_000_000, 0)}
	var h horizonWait
	pass := func(monotonic, cluster time.Duration) (waits bool) {
		h.refresh(l)
		l.now = l.now.Add(monotonic)
		h.refresh(l)
		l.observed += kv.MakeTimestamp(cluster.Milliseconds(), 0)
		h.refresh(l)
		return l.now < h.until
	}
	if pass(time.Hour, time.Hour) {
		t.Error("an hour without timestamps counts as a step")
	}
	if !pass(time.Second, time.Hour) || !pass(9*time.Minute, 9*time.Minute) {
		t.Error("the horizon does not wait after a step")
	}
	if pass(time.Minute, time.Minute) {
		t.Error("the horizon still waits ten minutes after a step")
	}
}

// TestCollectorRestsUnlessBehind checks which steps of a pass are marked as behind, and that the
// reported debt falls while the pass runs.
func TestCollectorRestsUnlessBehind(t *testing.T) {
	w := newLittered(t, kv.RetentionMin)
	p := w.parts[0]
	w.commit(p, w.space, 100, kv.WritePut)
	w.commit(p, w.space, 100, kv.WritePut)
	w.run(3 * time.Second)
	n := w.nodes[0]
	r, m := n.loop.replicas[p], &n.maintenance.sizes
	r.garbage.threshold = r.sizing.found.Until
	debt := r.dueGarbage()
	if debt.Versions != 100 {
		t.Fatalf("the debt is %+v", debt)
	}
	behind := func(keys, liveBytes int64) bool {
		r.applied.Keys, r.applied.Bytes = keys, liveBytes
		m.begin(r)
		return n.loop.out.Collects[len(n.loop.out.Collects)-1].Behind()
	}
	if behind(100, debt.Bytes) || behind(2*smallVersions, 10*debt.Bytes) || !behind(2*smallVersions, 3*debt.Bytes) {
		t.Error("only a large replica of which a fifth is due should be behind")
	}
	r.sizing.pass.freed = 1000
	m.stepped(r, n.loop.out.Collects[len(n.loop.out.Collects)-1])
	if got := n.Backlogs().GarbageBytes; got != debt.Bytes-1000 {
		t.Errorf("%d of %d bytes are due after a step has freed 1000", got, debt.Bytes)
	}
}
