package recovery

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func mustMake(t testing.TB, stores []*Description) *Plan {
	t.Helper()
	p, err := Make(stores, ClockMarginDefault)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestRandomHistories(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(2000) {
		w := newWorld(seed)
		for range w.rng.IntN(80) {
			w.step()
		}
		var left []kv.NodeID
		for _, n := range w.rng.Perm(worldNodes)[:1+w.rng.IntN(worldNodes-1)] {
			left = append(left, kv.NodeID(n+1))
		}
		plan := mustMake(t, w.describe(left...))
		slices.Sort(left)
		if !bytes.Equal(plan.Encode(), mustMake(t, w.describe(left...)).Encode()) {
			t.Fatalf("seed %d: the plan depends on the order of the stores", seed)
		}
		for _, n := range plan.Core.Nodes {
			if n.Replaced == slices.Contains(left, n.ID) || len(plan.Lost)+len(left) != worldNodes {
				t.Fatalf("seed %d: survivors %v, lost %v, entry %+v", seed, left, plan.Lost, n)
			}
		}
		for k := range worldKeys {
			if wrong := w.judge(plan, left, k); wrong != "" {
				t.Fatalf("seed %d, key %d: %s: %s", seed, k, wrong, summary(plan))
			}
		}
		for _, p := range plan.Partitions[1:] {
			seen[fmt.Sprint(p.Action, " ", p.Source == p.Descriptor.Partition)]++
		}
	}
	if len(seen) != 5 { // each action, and a salvage from before a split
		t.Errorf("the histories reach only %v", seen)
	}
}

// judge compares what a plan does with a key with what has really happened to it.
func (w *world) judge(plan *Plan, left []kv.NodeID, k int) string {
	parts := slices.DeleteFunc(slices.Clone(plan.Partitions), func(p Partition) bool { return !p.Descriptor.Span.Contains(key(k)) })
	if len(parts) != 1 {
		return "not in exactly one partition"
	}
	p, truth := parts[0], w.owner(k)
	best, kept, members, current := -1, -1, 0, 0
	for _, n := range left {
		for id, s := range w.nodes[n] {
			if s.desc.Span.Contains(key(k)) {
				best = max(best, s.writes[k])
				if _, planned := p.Descriptor.ReplicaOn(n); planned && id == p.Source {
					kept = max(kept, s.writes[k])
				}
			}
		}
		if _, member := truth.desc.ReplicaOn(n); member {
			members++
		}
		if w.nodes[n][truth.desc.Partition].desc == truth.desc {
			current++
		}
	}
	switch d := p.Descriptor; {
	case kept != best:
		return "a survivor has more writes than are kept"
	case (p.Action == Empty) != (best < 0):
		return "empty, and not called so, or the reverse"
	case !p.Action.Loses() && kept != truth.writes[k]:
		return "writes are lost, and that is not said"
	case p.Action == Keep && (current < 2 || current != members), p.Action != Keep && current >= 2 && current == members && !w.stranded(plan, left, truth.desc.Partition):
		return "not left alone with a majority at rest, or the reverse"
	case p.Action != Keep && (d.Generation <= truth.desc.Generation || d.Replicas[0].ID < truth.desc.NextReplica):
		return "a generation or a replica id is used again"
	case int(d.Partition) < len(w.groups)+2 && !bytes.Equal(w.groups[d.Partition-2].desc.Span.Start, d.Span.Start):
		return "a partition id gets another meaning"
	case d.Partition < w.highestKnownOwner(left, k):
		return "the key returns to a lower partition id"
	case p.Action == Keep && w.stranded(plan, left, d.Partition):
		return "left alone with a lock that cannot find its anchor"
	}
	return ""
}

// highestKnownOwner returns the highest ID under which a surviving replica or core has a key.
func (w *world) highestKnownOwner(left []kv.NodeID, k int) (id kv.PartitionID) {
	var known []kv.Descriptor
	var newest kv.LogIndex
	for _, n := range left {
		if s := w.nodes[n][kv.SystemPartition]; s.index > newest {
			newest, known = s.index, slices.Clone(w.records[n].Partitions)
		}
	}
	for _, n := range left {
		for _, s := range w.nodes[n] {
			known = append(known, *s.desc)
		}
	}
	for _, d := range known {
		if d.Span.Contains(key(k)) {
			id = max(id, d.Partition)
		}
	}
	return id
}

// stranded reports whether a surviving replica of a partition has a lock whose anchor partition is
// gone, or whose anchor key is in an earlier partition.
func (w *world) stranded(plan *Plan, left []kv.NodeID, id kv.PartitionID) bool {
	return slices.ContainsFunc(left, func(n kv.NodeID) bool {
		a, exists, earlier := w.nodes[n][id].lock, false, false
		for _, p := range plan.Partitions {
			exists = exists || p.Descriptor.Partition == a.Partition
			earlier = earlier || p.Descriptor.Span.Contains(a.Key) && p.Descriptor.Partition < a.Partition
		}
		return a.Partition != 0 && (!exists || earlier)
	})
}

// summary has, of each data partition, its id, its first key, the action, the source and its first node.
func summary(plan *Plan) string {
	var all []string
	for _, p := range plan.Partitions[1:] {
		d := p.Descriptor
		all = append(all, fmt.Sprintf("%d%s %s %d@%d", d.Partition, d.Span.Start[kv.KeyspacePrefixBytes:], p.Action, p.Source, d.Replicas[0].Node))
	}
	return strings.Join(all, ", ")
}

// cutAtEnd has the log of partition 2 end with a split that may not be committed.
func cutAtEnd(d *Description) {
	r := &d.Replicas[1]
	lower, upper := r.Descriptor.Split(key(5), 3)
	r.Descriptor, r.Changing, r.End.Index = *lower, true, 9
	d.Replicas = append(d.Replicas, *r)
	d.Replicas[2].Descriptor = *upper
}

func TestTwoSurvivorsOfThree(t *testing.T) {
	for _, c := range []struct {
		name, want string
		change     func(a, b *Description)
	}{
		{"at rest", "2 keep 2@1", func(_, _ *Description) {}},
		{"a split in the best log counts", "2 regroup 2@2, 3f salvage 3@2", func(_, b *Description) { cutAtEnd(b) }},
		{"a split that a later term has overwritten does not", "2 regroup 2@2", func(a, b *Description) { cutAtEnd(a); b.Replicas[1].End.Term++ }},
		{"a damaged replica has no vote", "2 salvage 2@2", func(a, _ *Description) { a.Replicas[1].Damage = "x" }},
		{"nor has one without a snapshot", "2 salvage 2@2", func(a, _ *Description) { a.Replicas[1].End.Index = 0 }},
		{"a joint configuration needs both majorities", "2 salvage 2@1", func(a, _ *Description) {
			a.Replicas[1].Voters = append(a.Replicas[1].Voters, []kv.ReplicaID{1, 3, 4})
		}},
		{"a lock names a partition that nobody knows", "2 regroup 2@1", func(a, _ *Description) { a.Replicas[1].Awaits = []kv.PartitionID{9} }},
		{"only in the shorter log", "2 regroup 2@2", func(a, b *Description) { a.Replicas[1].Awaits = []kv.PartitionID{9}; b.Replicas[1].End.Index++ }},
		{"the core knows of a later time", "2 salvage 2@1", func(a, _ *Description) { a.Core.Partitions[1].Generation++ }},
		{"the keyspace was dropped", "", func(a, _ *Description) { a.Core.Keyspaces, a.Core.Partitions = nil, a.Core.Partitions[:1] }},
	} {
		stores := newWorld(0).describe(1, 2)
		c.change(stores[0], stores[1])
		if got := summary(mustMake(t, stores)); got != c.want {
			t.Errorf("%s: %q, not %q", c.name, got, c.want)
		}
	}
}

func TestIntactMajorityPrecedesALongerDamagedLog(t *testing.T) {
	stores := newWorld(0).describe(1, 2, 3)
	diverged := &stores[2].Replicas[1]
	diverged.Damage = "outvoted"
	diverged.End.Index++
	if got := summary(mustMake(t, stores)); !strings.HasSuffix(got, " 2@1") {
		t.Errorf("the plan is %q; want the replica on node 1 as the source", got)
	}
}

func TestKeyspaceThatTheCoreMissed(t *testing.T) {
	stores := newWorld(0).describe(1)
	r := state{desc: onFirstThree(3, kv.KeyspaceID(2).For(kv.SchemeRevisioned)), replica: 1, index: 5}.described()
	r.Newest = 1 << 60
	stores[0].Replicas = append(stores[0].Replicas, r)
	p := mustMake(t, stores)
	if k := p.Core.Keyspaces[1]; k.Name != "recovered-2" || k.Scheme != kv.SchemeRevisioned || p.Partitions[2].Revision <= 1<<60 {
		t.Errorf("%+v, %+v", k, p.Partitions[2])
	}
	if p.Core.Bound != stores[0].Clock {
		t.Errorf("a revision is taken for a time: %v", p.Core.Bound)
	}
}

func TestBoundIsAboveAllThatIsKnown(t *testing.T) {
	late := kv.MakeTimestamp(2e12, 0)
	for i := range 4 {
		s, now := newWorld(0).describe(1), kv.Timestamp(0)
		*[]*kv.Timestamp{&s[0].Clock, &s[0].Core.Bound, &s[0].Replicas[1].Newest, &now}[i] = late
		if got := mustMake(t, s).Records(now).Bound; got.UnixMillis() != late.UnixMillis()+ClockMarginDefault.Milliseconds() {
			t.Errorf("source %d: %v", i, got)
		}
	}
}

func TestRaisedBoundEndsNoTTL(t *testing.T) {
	const day = 24 * time.Hour
	now := kv.MakeTimestamp(2e12, 0)
	outage := now.Add(-day - time.Minute)
	for name, c := range map[string]struct {
		margin, fast, doubt time.Duration
		older, newer        time.Duration // the extensions of TTLs from before and after outage
	}{
		"the default":              {margin: ClockMarginDefault},
		"a large margin":           {margin: time.Hour, older: time.Hour, newer: time.Hour},
		"a survivor's fast clock":  {margin: time.Minute, fast: day, older: day + time.Minute, newer: day + time.Minute},
		"an outage in doubt":       {margin: ClockMarginDefault, doubt: day, newer: day},
		"a doubt of a wrong clock": {margin: ClockMarginDefault, doubt: 365 * day, newer: day + time.Minute},
	} {
		stores := newWorld(0).describe(1)
		stores[0].Clock = now.Add(c.fast)
		stores[0].Core.TimeSteps = []kv.TimeStep{{Bound: 1, By: time.Second}}
		if c.doubt != 0 {
			stores[0].Core.TimeDoubts = []kv.TimeStep{{Bound: outage, By: c.doubt}}
		}
		p, err := Make(stores, c.margin)
		if err != nil {
			t.Fatal(err)
		}
		p.Records(0) // must leave the plan unchanged
		r := p.Records(now)
		told := kv.ClusterTime{Steps: r.TimeSteps}
		if _, err := r.Keys(); err != nil || told.SteppedSince(outage-1) != c.older ||
			told.SteppedSince(outage+1) != c.newer || told.SteppedSince(r.Bound) != 0 {
			t.Errorf("%s gives the steps %v, %v", name, r.TimeSteps, err)
		}
	}
}

func TestStoresThatDoNotFit(t *testing.T) {
	w := newWorld(0)
	mixed := w.describe(1, 2)
	mixed[1].Cluster++
	for want, stores := range map[string][]*Description{"no surviving node": nil, "twice": w.describe(1, 2, 1), "of one cluster": mixed} {
		if _, err := Make(stores, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// Two recoveries from copies of one replica must not meet, even if it has only just jumped.
func TestRecoveriesReuseNoRevision(t *testing.T) {
	jump := func(secondsLater int64) (from, to kv.Revision) {
		stores := newWorld(0).describe(1)
		r := state{desc: onFirstThree(3, kv.KeyspaceID(2).For(kv.SchemeRevisioned)), replica: 1, index: 5}.described()
		const millis = 1_800_000_000_000
		r.Newest, stores[0].Clock = millis*1000, kv.MakeTimestamp(millis+1000*secondsLater, 0)
		stores[0].Replicas = append(stores[0].Replicas, r)
		return kv.Revision(r.Newest), mustMake(t, stores).Partitions[2].Revision
	}
	from, first := jump(0)
	if _, second := jump(60); first <= from || second != first+60_000_000 {
		t.Errorf("recoveries a minute apart jump from %d to %d and %d", from, first, second)
	}
}

// TestMergeInProgress recovers while the frozen partitions 2 and 3 are being merged into partition 4.
func TestMergeInProgress(t *testing.T) {
	lower, upper := onFirstThree(2, 1).Split(key(5), 3)
	merged := onFirstThree(4, 1)
	for _, c := range []struct {
		recorded  bool // the core's records have the merge
		converted int  // number of survivors that have partition 4
		want      string
	}{
		{false, 0, "2 regroup 2@1, 3f regroup 3@1"},
		{true, 0, fmt.Sprintf("4 salvage 2@1, %df salvage 3@1", 5+partitionJump)},
		{false, 1, "4 salvage 4@1"},
		{true, 1, "4 salvage 4@1"},
		{false, 2, "4 keep 4@1"},
	} {
		stores := newWorld(0).describe(1, 2)
		for i, s := range stores {
			held := []*kv.Descriptor{lower, upper}
			if i < c.converted {
				held = []*kv.Descriptor{merged}
			}
			s.Replicas = s.Replicas[:1]
			for _, d := range held {
				r := state{desc: d, replica: kv.ReplicaID(i + 1), index: 5}.described()
				r.Changing = d != merged
				s.Replicas = append(s.Replicas, r)
			}
			if s.Core.Partitions = append(s.Core.Partitions[:1], *lower, *upper); c.recorded {
				s.Core.Partitions = append(s.Core.Partitions[:1], *merged)
			}
		}
		if got := summary(mustMake(t, stores)); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
