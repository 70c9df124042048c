package mvcc

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestViewDuringIngestion reads a key that exists before and after every ingestion. It uses real
// goroutines, because the simulator cannot suspend work inside Pebble.
func TestViewDuringIngestion(t *testing.T) {
	from, args := snapshotStore(t)
	defer from.Abandon()
	chunks, state := export(t, from, args)
	e := openTest(t, Options{FS: NewMemFS()})
	defer e.Close()
	must(t, e.IngestSnapshot(args, chunks, &state))

	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	readers.Go(func() {
		for !stop.Load() && !t.Failed() {
			r, err := e.NewReader()
			if err != nil {
				t.Error(err)
				return
			}
			if _, ok, err := r.Get(kv.MakeKey(2, []byte("3")), MaxTimestamp); !ok {
				t.Errorf("a view lacks the key (error: %v)", err)
			}
			r.Close()
		}
	})
	for range 200 {
		must(t, e.IngestSnapshot(args, chunks, &state))
	}
}
