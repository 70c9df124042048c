package mvcc

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// findAll runs a search in small pages, and returns the lifetimes by key.
func findAll(t *testing.T, e *Engine, a ExpiringArgs) map[string]kv.Lifetime {
	t.Helper()
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	all := map[string]kv.Lifetime{}
	for a.Examined = 7; a.Span.Start != nil; {
		a.Span.Start, err = r.FindExpiring(a, func(x Expiring) bool {
			all[string(x.Key)] = x.Life
			return len(all)%5 != 0
		})
		must(t, err)
	}
	return all
}

func countLifetimeEntries(t *testing.T, e *Engine) (n int) {
	t.Helper()
	r, err := e.NewReader()
	must(t, err)
	defer r.Close()
	it, err := r.lifetimes(span(2), 0, leasedMark)
	must(t, err)
	defer r.closeIterator(it)
	for ok := it.First(); ok; ok = it.Next() {
		n++
	}
	return n
}

// The index finds every lifetime in its period, also in a copy, and shrinks to the newest versions.
func TestLifetimeIndexFollowsTheVersions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	e, copied := snapshotStore(t)
	defer e.Close()
	newest := map[string]Expiring{}
	now := kv.MakeTimestamp(1000, 0)
	for i := range 1000 {
		now = now.Add(time.Millisecond)
		k := kv.MakeKey(2, fmt.Append(nil, "k", rng.IntN(200)))
		life := kv.Lifetime{TTL: time.Duration(rng.IntN(4)) * time.Second, Lease: kv.LeaseID(rng.IntN(3))}
		b := e.NewBatch()
		if old := newest[string(k)]; !old.Life.IsZero() && rng.IntN(3) == 0 {
			must(t, b.Expire(old, now))
			life = kv.Lifetime{}
		} else {
			must(t, b.Write(k, Version{Timestamp: now, Value: []byte("v"), Life: life}))
		}
		must(t, b.Commit())
		newest[string(k)] = Expiring{Key: k, Version: now, Life: life.Of(now)}
		if i%300 == 0 {
			must(t, e.Flush())
		}
	}
	chunks, state := export(t, e, copied)
	state.Replica = 6
	other := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer other.Close()
	must(t, other.IngestSnapshot(copied, chunks, &state))

	from, to := now.Add(time.Second/2), now.Add(2*time.Second)
	timed, leased, entries := map[string]kv.Lifetime{}, map[string]kv.Lifetime{}, 0
	for k, x := range newest {
		if x.Life.TTL != 0 {
			entries++
			if end := x.Life.End(); from <= end && end <= to {
				timed[k] = x.Life
			}
		}
		if x.Life.Lease != 0 {
			entries++
		}
		if x.Life.Lease == 2 {
			leased[k] = x.Life
		}
	}
	for _, e := range []*Engine{e, other} {
		for _, collected := range []bool{false, true} {
			if collected {
				collectAll(t, e, GCArgs{Span: span(2), Threshold: now, Examined: 50})
				if got := countLifetimeEntries(t, e); got != entries {
					t.Errorf("the index has %d entries, want %d", got, entries)
				}
			}
			check := func(a ExpiringArgs, want map[string]kv.Lifetime) {
				got := findAll(t, e, a)
				if !collected { // the entries of replaced versions add other keys
					maps.DeleteFunc(got, func(k string, l kv.Lifetime) bool { return want[k].IsZero() && l == newest[k].Life })
				}
				if len(want) == 0 || !maps.Equal(got, want) {
					t.Errorf("collected: %t; found %v, want %v", collected, got, want)
				}
			}
			check(ExpiringArgs{Span: span(2), From: from, To: to}, timed)
			check(ExpiringArgs{Span: span(2), Leased: func(l kv.LeaseID) bool { return l == 2 }}, leased)
		}
	}
}
