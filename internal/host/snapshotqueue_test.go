package host

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// TestSendingPassesAHangingReceiver: a node that takes nothing holds up its own snapshots only.
func TestSendingPassesAHangingReceiver(t *testing.T) {
	done := make(chan kv.NodeID, 4)
	s := newSnapshotQueue(func(ctx context.Context, x *node.SendSnapshot) {
		if x.To == 1 {
			<-ctx.Done()
		}
		done <- x.To
	})
	for _, to := range []kv.NodeID{1, 1, 2, 3} {
		if !s.add(&node.SendSnapshot{To: to}) {
			t.Fatalf("the snapshot for node %d was refused", to)
		}
	}
	for _, want := range []kv.NodeID{2, 3} {
		if to := <-done; to != want {
			t.Errorf("the snapshot for node %d is done, want that for %d", to, want)
		}
	}
	s.close()
	if to := <-done; to != 1 {
		t.Errorf("the end broke off the snapshot for node %d, want 1", to)
	}
	if len(done) > 0 {
		t.Error("a snapshot was begun after the end, or beside another one for its node")
	}
}

// TestSendingBeginsWithTheCore: the copy of the core does not wait for that of a partition, which may take hours.
func TestSendingBeginsWithTheCore(t *testing.T) {
	begun := make(chan kv.PartitionID, 2)
	s := newSnapshotQueue(func(ctx context.Context, x *node.SendSnapshot) {
		begun <- x.Args.Partition
		<-ctx.Done()
	})
	defer s.close()
	for _, p := range []kv.PartitionID{7, kv.SystemPartition} {
		s.add(&node.SendSnapshot{To: 1, Args: mvcc.SnapshotArgs{Partition: p}})
		if got := <-begun; got != p {
			t.Errorf("partition %d is being sent, want %d", got, p)
		}
	}
}

func TestSendingIsBounded(t *testing.T) {
	s := newSnapshotQueue(func(ctx context.Context, _ *node.SendSnapshot) { <-ctx.Done() })
	defer s.close()
	for i := range snapshotsQueuedMax + 1 { // one is on its way
		if !s.add(&node.SendSnapshot{To: 1}) {
			t.Fatalf("snapshot %d was refused", i)
		}
	}
	if s.add(&node.SendSnapshot{To: 1}) {
		t.Error("the queue has no end")
	}
}

// TestWatchEndsWhatStandsStill: a snapshot ends when nothing of it moves, but not while it waits for the rate limit.
func TestWatchEndsWhatStandsStill(t *testing.T) {
	w := withIdleTimeout(t.Context(), time.Millisecond)
	defer w.end()
	<-w.ctx.Done()
	if err := w.why(w.ctx.Err()); kv.KindOf(err) != kv.Timeout {
		t.Errorf("it ended with %v, want a timeout", err)
	}
	idle := withIdleTimeout(t.Context(), time.Hour)
	idle.pause()
	idle.moved()
	idle.end()
	if err := idle.why(nil); err != nil {
		t.Errorf("a snapshot that was sent whole ended with %v", err)
	}
}

// TestOneCopyAtATime: while a replica is sent a snapshot another node's is refused; other replicas are sent theirs.
func TestOneCopyAtATime(t *testing.T) {
	var c incomingSnapshots
	header := func(from kv.NodeID, p kv.PartitionID) *bulkHeader {
		h := &bulkHeader{from: from}
		h.args.Partition, h.message = p, &raftpb.Message{To: new(uint64(5))}
		return h
	}
	arrived, err := c.begin(header(1, 7))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.begin(header(2, 7)); kv.KindOf(err) != kv.Unavailable {
		t.Errorf("a second copy of the same: %v, want unavailable", err)
	}
	if _, err := c.begin(header(2, 8)); err != nil {
		t.Errorf("a copy of another partition: %v", err)
	}
	arrived()
	if _, err := c.begin(header(2, 7)); err != nil {
		t.Errorf("after the first one: %v", err)
	}
}

func TestTransferOutlastsBuffersButNotItsLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		w := withIdleTimeout(t.Context(), snapshotSilenceMax)
		defer w.end()
		w.requireLink(func() bool { return !down.Load() })
		w.drains(1 << 30)
		time.Sleep(4 * snapshotSilenceMax)
		if err := w.ctx.Err(); err != nil {
			t.Fatalf("while the buffers drain: %v", w.why(err))
		}
		down.Store(true)
		<-w.ctx.Done()
		if err := w.why(w.ctx.Err()); kv.KindOf(err) != kv.Unavailable {
			t.Errorf("without a link: %v", err)
		}
	})
}
