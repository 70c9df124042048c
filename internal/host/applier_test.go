package host

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// newTestApplier is an applier over a disk that can fail.
func newTestApplier(t *testing.T) (a *applier, faults *mvcc.Faults, full chan bool, failed chan error) {
	t.Helper()
	faults = &mvcc.Faults{}
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: faults.Filesystem(mvcc.NewMemFS())})
	if err != nil {
		t.Fatal(err)
	}
	full, failed = make(chan bool, 10), make(chan error, 10)
	m := newMetrics()
	a = &applier{
		measureDisk: func() {},
		engine:      e, logger: hclog.NewNullLogger(), metrics: &m.apply, applied: func([]*node.Apply) {}, flushed: func([]node.Flushed) {},
		full: func(f bool) { full <- f }, fail: func(err error) { failed <- err }, collected: func(*node.CollectTask) {},
	}
	startApplier(a, 2)
	t.Cleanup(func() {
		a.close()
		if err := e.Abandon(); err != nil {
			t.Error(err)
		}
	})
	return a, faults, full, failed
}

func putEngine(t *testing.T, e *mvcc.Engine) {
	t.Helper()
	b := e.NewBatch()
	if err := b.Put(kv.Key("k"), 1, kv.TxID{1}, nil); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
}

// TestFailedFlushEndsTheNode: a disk that fails is not a full one (rule 57).
func TestFailedFlushEndsTheNode(t *testing.T) {
	a, faults, _, failed := newTestApplier(t)
	putEngine(t, a.engine)
	faults.Broken.Store(true)
	a.flush()
	if err := <-failed; kv.KindOf(err) != kv.Internal {
		t.Errorf("the node ended because of %v", err)
	}
	faults.Broken.Store(false)
}

// TestFullEngineIsTold once, however long it waits.
func TestFullEngineIsTold(t *testing.T) {
	a, faults, full, failed := newTestApplier(t)
	putEngine(t, a.engine)
	faults.Full.Store(true)
	if err := a.engine.Flush(); kv.KindOf(err) != kv.DiskFull {
		t.Fatal(err)
	}
	a.flush()
	for i := range 4 {
		if !a.lanes[i%2].wait(kv.Errorf(kv.DiskFull, "full")) {
			t.Fatal("the applier gives up")
		}
	}
	if !<-full || len(full) > 0 {
		t.Error("the node was told something else than: full")
	}
	faults.Full.Store(false)
	if a.stopWaiting(); len(full) > 0 {
		t.Error("the node was told that the engine has recovered while a lane still waits")
	}
	if a.stopWaiting(); <-full {
		t.Error("the node was not told that the engine has recovered")
	}
	if len(failed) > 0 {
		t.Errorf("a full disk ended the node: %v", <-failed)
	}
}

// TestApplierEndsOnAFullDisk, however many flushes it was asked for.
func TestApplierEndsOnAFullDisk(t *testing.T) {
	a, faults, _, failed := newTestApplier(t)
	putEngine(t, a.engine)
	faults.Full.Store(true)
	for range 10 {
		a.flush()
		if err := a.engine.Flush(); kv.KindOf(err) != kv.DiskFull {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { // after the applier and the engine have ended
		if len(failed) > 0 {
			t.Errorf("a full disk ended the node: %v", <-failed)
		}
	})
}

// TestTooFewDescriptorsEndNoNode: the flush is tried again until there are enough.
func TestTooFewDescriptorsEndNoNode(t *testing.T) {
	a, faults, _, failed := newTestApplier(t)
	putEngine(t, a.engine)
	faults.TooFew.Store(true)
	a.flush()
	if err := a.engine.Flush(); kv.KindOf(err) != kv.Unavailable {
		t.Errorf("a flush without descriptors: %v", err)
	}
	if !a.usable() || len(failed) > 0 {
		t.Error("the node ends")
	}
	faults.TooFew.Store(false)
	for a.engine.Flush() != nil { // an attempt may have begun before
	}
}
