package mvcc

import (
	"fmt"
	"math/rand/v2"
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
