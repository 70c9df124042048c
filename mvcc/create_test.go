package mvcc

import (
	"bytes"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func learnerState() *ReplicaState {
	return &ReplicaState{Replica: 6, Descriptor: kv.Descriptor{Partition: 2, Span: span(2)}}
}

func afterCrash(t testing.TB, fs *MemFS) *Engine {
	e := openTest(t, Options{FS: CrashClone(fs), Deterministic: true})
	t.Cleanup(func() { must(t, e.Close()) })
	return e
}

// TestNewReplicaIsDurableWithoutAFlush checks rule S22, also after a full disk.
func TestNewReplicaIsDurableWithoutAFlush(t *testing.T) {
	from, a := snapshotStore(t)
	defer from.Close()
	chunks, s := export(t, from, a)
	fs, faults := NewMemFS(), &Faults{}
	e := openTest(t, Options{FS: faults.Filesystem(fs), Deterministic: true})
	defer e.Close()
	put(t, e, string(kv.MakeKey(1, nil)), 7, nil)
	put(t, e, string(kv.MakeKey(3, nil)), 7, nil)
	retried := func(step func() error) {
		t.Helper()
		faults.Full.Store(true)
		if err := step(); kv.KindOf(err) != kv.DiskFull {
			t.Errorf("on a full disk: %v", err)
		}
		faults.Full.Store(false)
		must(t, step())
	}

	retried(func() error { return e.CreateReplica(learnerState()) })
	if r, _ := afterCrash(t, fs).Replica(2); r.Replica != 6 {
		t.Errorf("after a crash, the new replica is %+v", r)
	}
	s.Replica = 6
	retried(func() error { return e.IngestSnapshot(a, chunks, &s) })
	if again, _ := export(t, afterCrash(t, fs), a); !bytes.Equal(bytes.Join(again, nil), bytes.Join(chunks, nil)) {
		t.Error("after a crash, the replica differs from its snapshot")
	}
	if n := e.Flushes(); n != 0 {
		t.Errorf("%d flushes, want none", n)
	}
}

// TestNewReplicaNeverOverlapsAFormerOwner checks that a creation does not overtake the batch that
// has freed its keys (rule S22).
func TestNewReplicaNeverOverlapsAFormerOwner(t *testing.T) { formerOwnersStayAway(t) }

func formerOwnersStayAway(t testing.TB) {
	wide := kv.Span{Start: span(1).Start, End: span(2).End}
	own := func(b *Batch, s kv.Span) error {
		return b.SetReplicaState(9, &ReplicaState{Replica: 1, Applied: 1, Descriptor: kv.Descriptor{Partition: 9, Span: s}})
	}
	for name, free := range map[string]func(*Batch) error{
		"deleted":  func(b *Batch) error { return b.DeleteReplica(9, wide) },
		"narrowed": func(b *Batch) error { return own(b, span(1)) },
	} {
		fs := NewMemFS()
		e := openTest(t, Options{FS: fs, Deterministic: true})
		b := e.NewBatch()
		must(t, own(b, wide))
		must(t, b.Commit())
		must(t, e.Flush())
		b = e.NewBatch()
		must(t, free(b))
		must(t, b.Commit())
		must(t, e.CreateReplica(learnerState()))
		if r, ok := afterCrash(t, fs).Replica(9); ok && r.Descriptor.Span.Overlaps(span(2)) {
			t.Errorf("after a crash, the %s replica has its keys again", name)
		}
		must(t, e.Close())
	}
}
