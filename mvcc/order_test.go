//go:build invariants || mutants

package mvcc

import (
	"iter"
	"testing"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// race runs two operations on one store. It suspends the first at a chosen point, and either of
// them while it waits for the other.
type race struct {
	yield func(interleave.Point) bool // of the running operation
}

func (r *race) at(p interleave.Point) {
	if yield := r.yield; yield != nil {
		yield(p)
		r.yield = yield
	}
}

// run starts second once first has reached the given number of points. It returns false if first
// has fewer points.
func (r *race) run(points int, first, second func()) (reached bool) {
	start := func(work func()) func() (interleave.Point, bool) {
		next, _ := iter.Pull(func(yield func(interleave.Point) bool) { r.yield = yield; work() })
		return next
	}
	blocked := func(next func() (interleave.Point, bool)) bool {
		for {
			if p, more := next(); !more || p == interleave.Blocked {
				return more
			}
		}
	}
	a, b := start(first), start(second)
	for range points {
		_, reached = a()
	}
	for more := true; more; {
		more = blocked(b)
		more = blocked(a) || more
	}
	r.yield = nil
	return reached
}

// inEveryOrder runs each of two operations at every point of the other, on a new store each time.
func inEveryOrder(t testing.TB, prepare func(*Engine) (a, b, check func())) {
	for _, swap := range []bool{false, true} {
		for points, more := 1, true; more; points++ {
			func() {
				var r race
				e := openTest(t, Options{FS: NewMemFS(), Deterministic: true, Interleave: r.at})
				defer e.Abandon()
				a, b, check := prepare(e)
				if swap {
					a, b = b, a
				}
				more = r.run(points, a, b)
				check()
			}()
		}
	}
}

// deletedKey writes a replica of partition 2 with one key, which has a value at each of the given
// timestamps and a tombstone at the GC threshold, 9.
func deletedKey(t testing.TB, e *Engine, values ...kv.Timestamp) kv.Key {
	k, b := kv.MakeKey(2, []byte("k")), e.NewBatch()
	must(t, b.SetReplicaState(2, &ReplicaState{Replica: 1, GC: 9, Descriptor: kv.Descriptor{Partition: 2, Span: span(2)}}))
	for _, ts := range values {
		must(t, b.Put(k, ts, kv.TxID{}, []byte("v")))
	}
	must(t, b.Delete(k, 9, kv.TxID{}))
	must(t, b.Commit())
	return k
}

// collectionBesideIngestion ingests a snapshot from a replica that has collected less garbage.
func collectionBesideIngestion(t testing.TB) {
	from, args := openTest(t, Options{FS: NewMemFS(), Deterministic: true}), SnapshotArgs{Partition: 2, Span: span(2)}
	defer from.Abandon()
	deletedKey(t, from, 1, 2)
	chunks, state := export(t, from, args)
	inEveryOrder(t, func(e *Engine) (collect, ingest, check func()) {
		k := deletedKey(t, e, 2)
		collect = func() {
			_, err := e.CollectGarbage(GCArgs{Partition: 2, Span: span(2), Threshold: 9, Full: true})
			must(t, err)
		}
		ingest = func() { must(t, e.IngestSnapshot(args, chunks, &state)) }
		return collect, ingest, func() {
			if v, ok := get(t, e, string(k), MaxTimestamp); ok && !v.Tombstone {
				t.Fatalf("the deleted key has returned with its version %d", v.Timestamp)
			}
		}
	})
}

func TestCollectionBesideIngestion(t *testing.T) { collectionBesideIngestion(t) }

func TestReplicaMetadataIsThatOfTheView(t *testing.T) {
	for name, change := range map[string]func(*Batch) error{
		"removal": func(b *Batch) error { return b.DeleteReplica(2, span(2)) },
		"threshold": func(b *Batch) error {
			return b.SetReplicaState(2, &ReplicaState{Replica: 1, GC: 20, Descriptor: kv.Descriptor{Partition: 2, Span: span(2)}})
		},
	} {
		inEveryOrder(t, func(e *Engine) (read, write, check func()) {
			deletedKey(t, e)
			read = func() {
				r := reader(t, e)
				defer r.Close()
				got, cached := r.Replica(2)
				want, stored, err := r.ReplicaState(2)
				if err != nil || cached != stored || got.GC != want.GC {
					t.Errorf("%s: got threshold %d (%t), but the view has %d (%t, %v)", name, got.GC, cached, want.GC, stored, err)
				}
			}
			return read, func() {
				b := e.NewBatch()
				must(t, change(b))
				read()
				must(t, b.Commit())
			}, read
		})
	}
}

// TestCountIsThatOfTheView counts a span while a key before it is deleted, and a newer view caches
// the count of both.
func TestCountIsThatOfTheView(t *testing.T) {
	first, second := kv.MakeKey(2, []byte("a")), kv.MakeKey(2, []byte("b"))
	inEveryOrder(t, func(e *Engine) (read, write, check func()) {
		put(t, e, string(first), 1, nil)
		put(t, e, string(second), 1, nil)
		read = func() {
			r := reader(t, e)
			defer r.Close()
			if n, err := r.CountAt(kv.Span{Start: second, End: span(2).End}, 2); n != 1 || err != nil {
				t.Errorf("counted %d keys (%v), want 1", n, err)
			}
		}
		return read, func() {
			b := e.NewBatch()
			must(t, b.Delete(first, 2, kv.TxID{}))
			must(t, b.Commit())
			r := reader(t, e)
			defer r.Close()
			r.RememberCount(span(2), 2, 1)
		}, read
	})
}

func TestCollectionStaysInItsReplica(t *testing.T) {
	e := openTest(t, Options{FS: NewMemFS(), Deterministic: true})
	defer e.Abandon()
	own, splitOff := deletedKey(t, e), kv.MakeKey(3, nil)
	for _, ts := range []kv.Timestamp{1, 2} {
		put(t, e, string(splitOff), ts, nil)
		put(t, e, string(own), 10+ts, nil)
	}
	for _, c := range []struct {
		partition kv.PartitionID
		deleted   int
	}{{7, 0}, {2, 1}} { // partition 7 has no replica, and only the tombstone is below the threshold of 2
		res, err := e.CollectGarbage(GCArgs{Partition: c.partition, Span: kv.Span{Start: own}, Threshold: 20, Full: true})
		if err != nil || res.Versions != c.deleted {
			t.Errorf("partition %d: deleted %d versions (%v), want %d", c.partition, res.Versions, err, c.deleted)
		}
	}
}
