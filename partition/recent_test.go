package partition

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// TestRecentWrites checks that the list is complete and sorted wherever it claims to be, and that a
// page never ends within a transaction, despite evictions and versions that arrive late.
//
// Shows W2, W3.
func TestRecentWrites(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	x := recentWrites{since: 1}
	var all []view.Written
	now, forgot := kv.Timestamp(1), false
	add := func(at kv.Timestamp, keys int) {
		for i := range keys {
			w := view.Written{At: at, Key: fmt.Appendf(nil, "%c%d", 'a'+rng.IntN(26), i)}
			all = append(all, w)
			x.add(w.At, w.Key)
		}
	}
	for i := range 30_000 {
		now += 10
		if add(now, 1+rng.IntN(3)); rng.IntN(20) == 0 {
			add(now-5-10*kv.Timestamp(rng.IntN(8)), 1) // resolved late
		}
		if i%500 != 0 {
			continue
		}
		after := now - min(now-1, kv.Timestamp(rng.IntN(400_000)))
		if forgot = forgot || x.since > 1; !x.covers(after) {
			continue
		}
		s := kv.Span{Start: kv.Key{'a' + byte(rng.IntN(13))}, End: kv.Key{'n' + byte(rng.IntN(13))}}
		got := x.in(s, after, now-2)
		want := slices.DeleteFunc(slices.Clone(all), func(w view.Written) bool { return w.At <= after || w.At > got.Complete || !s.Contains(w.Key) })
		slices.SortFunc(want, func(a, b view.Written) int { return cmp.Or(cmp.Compare(a.At, b.At), bytes.Compare(a.Key, b.Key)) })
		if !slices.EqualFunc(got.Writes, want, func(a, b view.Written) bool { return a.At == b.At && bytes.Equal(a.Key, b.Key) }) {
			t.Fatalf("after %d there are %d writes up to %d, not %d", after, len(got.Writes), got.Complete, len(want))
		}
		if x.any(s, after) != slices.ContainsFunc(all, func(w view.Written) bool { return w.At > after && s.Contains(w.Key) }) {
			t.Fatalf("any(%d) disagrees with the model", after)
		}
	}
	if !forgot {
		t.Error("no write was evicted, so the test does not cover eviction")
	}
}

// TestRecentWritesGoWithTime checks that a partition with a permanent feed tracks only recent
// writes instead of filling its limit, because a node may have thousands of such partitions.
//
// Shows W2.
func TestRecentWritesGoWithTime(t *testing.T) {
	w := ledWorld(t, Options{})
	begin := w.observed
	for i := range 200 {
		w.now += kv.Instant(time.Second)
		w.observed += kv.MakeTimestamp(1000, 0)
		c := put(i+1, fmt.Sprint("k", i), "v")
		c.AsOf = w.observed
		for _, q := range []*kv.Request{
			{Commit: c},
			{Scan: &kv.Scan{Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}, Feed: &kv.Feed{After: w.observed - 1}}},
		} {
			if _, err := w.ask(q); err != nil {
				t.Fatal(err)
			}
		}
		w.p.Tick()
	}
	recent := &w.p.lead.feeds.recent
	if n := len(recent.list); n == 0 || n > 2*int(feedRetention/time.Second) {
		t.Errorf("%d of 200 writes are still tracked", n)
	}
	if recent.covers(begin + kv.MakeTimestamp(100_000, 0)) {
		t.Error("the list claims to cover evicted writes")
	}
}

// TestRecentWritesForgottenBeforeTheyCount checks that the list does not claim to cover writes that
// were evicted before the leader received its first timestamp.
//
// Shows W2.
func TestRecentWritesForgottenBeforeTheyCount(t *testing.T) {
	var x recentWrites
	for at := range kv.Timestamp(recentWritesMax + 1) {
		x.add(100+at, kv.Key("k"))
	}
	x.from(50)
	if first := x.list[0].At; x.covers(first-2) || !x.covers(first-1) {
		t.Errorf("the list begins at %d, and is said to be complete above %d", first, x.since)
	}
}
