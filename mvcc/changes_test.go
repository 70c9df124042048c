package mvcc

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// changesAfter is Reader.ChangesAfter in the plainest way.
func (r *modelReplica) changesAfter(s kv.Span, after, upTo kv.Timestamp, max int) (all []Changed, complete kv.Timestamp) {
	for _, k := range r.keys(s) {
		for _, v := range r.versions[k] {
			if v.Timestamp > after && v.Timestamp <= upTo {
				all = append(all, Changed{Key: kv.Key(k), Version: v})
			}
		}
	}
	slices.SortFunc(all, func(a, b Changed) int {
		return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), bytes.Compare(a.ID[:], b.ID[:]), bytes.Compare(a.Key, b.Key))
	})
	size, end := 0, 0 // up to the last whole timestamp that fits
	for i, c := range all {
		if size += len(c.Key) + len(c.Value); size > max && end > 0 {
			return all[:end], all[end].Timestamp - 1
		}
		if i+1 == len(all) || all[i+1].Timestamp != c.Timestamp {
			end = i + 1
		}
	}
	return all, upTo
}

func sameChanges(got, want []Changed) bool {
	return slices.EqualFunc(got, want, func(a, b Changed) bool {
		return bytes.Equal(a.Key, b.Key) && sameVersion(a.Version, b.Version) && (a.Value == nil) == a.Tombstone
	})
}

// TestChangesAfter compares pages with the model: one change or several at a timestamp, short and long values, in tables and in memory.
func TestChangesAfter(t *testing.T) {
	for seed := range uint64(4) {
		rng := rand.New(rand.NewPCG(seed, 11))
		e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, tune: smallTables, BlobValueBytes: 3000})
		m := &modelReplica{versions: map[string][]Version{}}
		const newest = 300
		for ts := kv.Timestamp(1); ts <= newest; ts++ {
			b := e.NewBatch()
			for i := range 1 + rng.IntN(4)*rng.IntN(3) {
				k := kv.MakeKey(2, fmt.Append(nil, i, rng.IntN(20)))
				v := Version{Timestamp: ts, ID: kv.TxID{15: byte(rng.IntN(2) * (9 - i))}, Tombstone: rng.IntN(5) == 0}
				if v.Tombstone {
					must(t, b.Delete(k, ts, v.ID))
				} else {
					v.Value = make([]byte, []int{0, 10, 100, 5000}[rng.IntN(4)])
					must(t, b.Put(k, ts, v.ID, v.Value))
				}
				m.write(k, v)
			}
			must(t, b.Commit())
			if rng.IntN(40) == 0 {
				must(t, e.Flush())
			}
		}
		r, err := e.NewReader()
		must(t, err)
		for range 60 {
			s, upTo := span(2), kv.Timestamp(rng.IntN(newest+20))
			if rng.IntN(2) == 0 {
				s.Start = kv.MakeKey(2, fmt.Append(nil, rng.IntN(3)))
			}
			size := []int{1, 200, 3000, 20_000, 1 << 20}[rng.IntN(5)]
			for after, more := kv.Timestamp(rng.IntN(newest)), true; more; {
				want, wantComplete := m.changesAfter(s, after, upTo, size)
				got, complete, err := r.ChangesAfter(s, after, upTo, size)
				if err != nil || complete != wantComplete || !sameChanges(got, want) {
					t.Fatalf("seed %d: from %d to %d, %d bytes: %d changes up to %d, %v, want %d up to %d", seed, after, upTo, size, len(got), complete, err, len(want), wantComplete)
				}
				more, after = complete < upTo && rng.IntN(10) > 0, complete
			}
		}
		r.Close()
		must(t, e.Close())
	}
}

// BenchmarkChangesAfter reads the first page of many changes: by keys that are written in any order, in rising and in falling order.
func BenchmarkChangesAfter(b *testing.B) {
	const versions = 1_000_000
	for _, order := range []struct {
		name string
		key  func(i int) int
	}{
		{"any", func(i int) int { return int(uint32(i) * 2654435761 >> 8) }},
		{"rising", func(i int) int { return i }},
		{"falling", func(i int) int { return versions - i }},
	} {
		e := benchStore(b, 0, 0, false)
		value := make([]byte, 100)
		for i := 0; i < versions; {
			batch := e.NewBatch()
			for range 1000 {
				i++
				must(b, batch.Put(benchKey(order.key(i)), kv.Timestamp(i), kv.TxID{}, value))
			}
			must(b, batch.Commit())
		}
		must(b, e.Flush())
		for _, after := range []kv.Timestamp{1, versions / 2, versions - 100} {
			b.Run(fmt.Sprintf("%s/after=%d", order.name, after), func(b *testing.B) {
				b.ReportAllocs()
				for range b.N {
					r, err := e.NewReader()
					must(b, err)
					_, complete, err := r.ChangesAfter(kv.Span{}, after, versions, 0)
					must(b, err)
					if complete <= after {
						b.Fatalf("after %d up to %d", after, complete)
					}
					r.Close()
				}
			})
		}
	}
}

// BenchmarkListedChanges reads 50,000 updates of random keys through the change lists, in full pages.
func BenchmarkListedChanges(b *testing.B) {
	const updates = 50_000
	for _, keys := range []int{10_000, 1_000_000} {
		e, space, at := benchStore(b, 0, 0, false), kv.Keyspace{ID: indexedKeyspace}, kv.Timestamp(1)
		e.EnableIndexes()
		write := func(n int, key func(i int) int) {
			for i := 0; i < n; {
				batch := e.NewBatch()
				for range 1000 {
					i, at = i+1, at+1
					must(b, batch.Put(kv.MakeKey(space.ID, fmt.Appendf(nil, "user%012d", key(i))), at, kv.TxID{}, make([]byte, 100)))
				}
				must(b, batch.Commit())
			}
		}
		write(keys, func(i int) int { return i % keys })
		write(updates, func(i int) int { return int(uint32(i)*2654435761>>8) % keys })
		must(b, e.Flush())
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			for b.Loop() {
				for after, seen := at-updates, 0; seen < updates; {
					r, err := e.NewReader()
					must(b, err)
					found, complete, err := r.BoundedChangesAfter(space.Span(), after, at, 1<<20)
					must(b, err)
					r.Close()
					after, seen = complete, seen+len(found)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*updates), "ns/event")
		})
	}
}
