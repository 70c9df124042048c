package mvcc

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// TestSpaceComesBack deletes nine keys of ten, so that no table and no blob file becomes empty.
func TestSpaceComesBack(t *testing.T) {
	for _, valueBytes := range []int{1000, 10_000} {
		t.Run(fmt.Sprint(valueBytes), func(t *testing.T) {
			e := openTest(t, Options{Dir: t.TempDir(), tune: func(p *pebble.Options) {
				policy := p.Experimental.ValueSeparationPolicy()
				policy.RewriteMinimumAge = 0
				p.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy { return policy }
			}})
			defer e.Close()
			keys, random, value := 10<<20/valueBytes, rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
			for i := range keys {
				_, _ = random.Read(value) // it never fails
				put(t, e, fmt.Sprintf("%06d", i), 1, value)
			}
			must(t, e.Compact())
			full := e.Metrics().DiskBytes
			for i := range keys {
				if i%10 != 0 {
					put(t, e, fmt.Sprintf("%06d", i), 2, []byte("short"))
				}
			}
			for a := (GCArgs{Span: kv.Span{Start: kv.Key{0}}, Threshold: 2, Full: true}); a.Span.Start != nil; {
				res, err := e.CollectGarbage(a)
				must(t, err)
				a.Span.Start = res.Resume
			}
			for end := time.Now().Add(time.Minute); e.Metrics().DiskBytes > full/5; time.Sleep(10 * time.Millisecond) {
				if must(t, e.Reclaim(t.Context())); time.Now().After(end) {
					t.Fatalf("%d of %d bytes are still used", e.Metrics().DiskBytes, full)
				}
			}
			if v, ok := get(t, e, "000010", MaxTimestamp); !ok || len(v.Value) != valueBytes {
				t.Errorf("a live key has %d bytes", len(v.Value))
			}
		})
	}
}

func TestDefragmentAfterClose(t *testing.T) {
	e, err := Open(Options{Dir: "store", FS: NewMemFS()})
	must(t, err)
	must(t, e.Close())
	if err := e.Defragment(t.Context(), kv.Span{Start: kv.Key{0}}); kv.KindOf(err) != kv.Closed {
		t.Errorf("got %v", err)
	}
}

func TestBusyStorePutsOffReclaiming(t *testing.T) {
	e := openTest(t, Options{Dir: t.TempDir()})
	defer e.Close()
	e.noteFreed(kv.Span{Start: kv.Key{0}}, GCResult{Bytes: reclaimBytesMin})
	calls := 0
	for ; len(e.reclaiming.freed) > 0; calls++ {
		if calls > 3*reclaimSkipsMax {
			t.Fatal("a store that stays busy never reclaims")
		}
		e.reclaiming.committed.Add(reclaimBusyBytes + 1)
		must(t, e.Reclaim(t.Context()))
	}
	if calls <= reclaimSkipsMax {
		t.Errorf("a busy store reclaimed at call %d", calls)
	}
	e.noteFreed(kv.Span{Start: kv.Key{0}}, GCResult{Bytes: reclaimBytesMin})
	put(t, e, "k", 1, make([]byte, reclaimBusyBytes))
	for i, want := range []int{1, 1, 0} { // busy, the pause of the collection, the compaction
		if must(t, e.Reclaim(t.Context())); len(e.reclaiming.freed) != want {
			t.Fatalf("%d spans wait after call %d", len(e.reclaiming.freed), i)
		}
	}
}

// TestReclaimingNeedsLittleSpace bounds the output of each compaction, which must fit beside its input.
func TestReclaimingNeedsLittleSpace(t *testing.T) {
	const keys, valueBytes = 8000, 1000
	var largest atomic.Uint64
	e := openTest(t, Options{Dir: t.TempDir(), CompactionBytes: 4 << 20, tune: func(p *pebble.Options) {
		p.DisableAutomaticCompactions = true
		p.EventListener.CompactionEnd = func(i pebble.CompactionInfo) {
			var sum uint64
			for _, table := range i.Output.Tables {
				sum += table.Size
			}
			largest.Store(max(largest.Load(), sum))
		}
	}})
	defer e.Close()
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
	for i := range keys {
		_, _ = random.Read(value) // it never fails
		put(t, e, fmt.Sprintf("%06d", i), 1, value)
	}
	must(t, e.Compact())
	for i := 0; i < keys; i += 2 {
		put(t, e, fmt.Sprintf("%06d", i), 2, nil)
	}
	all := kv.Span{Start: kv.Key{0}}
	for a := (GCArgs{Span: all, Threshold: 2, Full: true}); a.Span.Start != nil; {
		res, err := e.CollectGarbage(a)
		must(t, err)
		a.Span.Start = res.Resume
	}
	largest.Store(0)
	must(t, e.Defragment(t.Context(), all))
	if n := largest.Load(); n == 0 || n > keys*valueBytes/4 {
		t.Errorf("one compaction wrote %d bytes, of %d that are live", n, keys*valueBytes/2)
	}
	if n := e.FileBytes(all); n > keys*valueBytes*6/10 {
		t.Errorf("%d bytes are still used", n)
	}
}

func TestFailedCompactionDoesNotStopReclaiming(t *testing.T) {
	e := openTest(t, Options{Dir: t.TempDir()})
	defer e.Close()
	e.health.report(kv.Errorf(kv.DiskFull, "a compaction has found no space"))
	must(t, e.Reclaim(t.Context()))
}
