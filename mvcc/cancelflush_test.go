package mvcc

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// TestIngestionDuringAFlush checks that a flush that an excise cancels does not count as failed.
func TestIngestionDuringAFlush(t *testing.T) {
	var armed atomic.Bool
	began, resume := make(chan struct{}), make(chan struct{})
	e := openTest(t, Options{
		FS:   NewMemFS(),
		tune: func(o *pebble.Options) { o.TargetFileSizes[0] = 64 << 10 },
		Track: func(path string, needed bool) {
			if needed && strings.HasSuffix(path, ".sst") && armed.CompareAndSwap(true, false) {
				close(began)
				<-resume
			}
		},
	})
	defer e.Close()
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 1000)
	for i := range 150 {
		_, _ = random.Read(value)
		put(t, e, string(kv.MakeKey(kv.KeyspaceID(1+i%2*2), fmt.Append(nil, i))), 7, value)
	}
	armed.Store(true)
	flushed := make(chan error)
	go func() { flushed <- e.Flush() }()
	<-began
	// IngestSnapshot would wait for this flush, but not for one that begins a moment later.
	lo, hi := spanBounds(kindData, kv.Keyspace{ID: 2}.Span())
	must(t, e.db.Excise(t.Context(), pebble.KeyRange{Start: lo, End: hi}))
	close(resume)
	if err := <-flushed; err != nil {
		t.Errorf("Flush: %v: %v", kv.KindOf(err), err)
	}
	b := e.NewBatch()
	must(t, b.Put(kv.MakeKey(1, nil), 9, kv.TxID{1}, nil))
	if err := b.Commit(); err != nil {
		t.Errorf("Commit: %v: %v", kv.KindOf(err), err)
	}
}
