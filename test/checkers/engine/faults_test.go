package engine

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// litter overwrites and deletes many keys. Only one node collects the first part of that garbage, so
// the replicas then hold different versions, and each still has a long pass ahead.
func (s *soak) litter(r *rand.Rand, collector *node) {
	most := func() span { return span{bulk.from + r.IntN(3000), bulk.to - r.IntN(3000)} }
	compact := func() {
		s.writeAndCompact(s.ctx, r)
		s.write(r, newEdit(r, hot)) // tells the followers that the compaction is committed
		time.Sleep(100 * time.Millisecond)
	}
	s.fill(r, most())
	s.fill(r, most())
	compact()
	s.collect(collector)
	s.write(r, edit{span: oneOf(r, most(), bulk)})
	compact()
}

// collect has a node collect its garbage now.
func (s *soak) collect(n *node) {
	s.retry("a defragmentation", func(ctx context.Context) error {
		_, err := n.Defragment(ctx, &pb.DefragmentRequest{})
		return err
	})
	s.saw("garbage collection")
}

const deadAfter = 3 * time.Second

// isolate pauses or kills a node until the others have truncated their logs. The node then collects
// garbage and serves reads while it ingests their snapshot.
func (s *soak) isolate(r *rand.Rand, n *node) {
	stop, resume := n.Pause, n.Continue
	if r.IntN(5) == 0 {
		stop, resume = n.Kill, n.Restart
	}
	s.retry("creating a keyspace", func(ctx context.Context) error {
		return unless(kv.Exists, s.db.Admin().CreateKeyspace(ctx, "padding", client.ByRange()))
	})
	s.readLog(n)
	before := n.snapshots
	s.absent.Store(n)
	stop(s.t)
	s.pad(fork(r))
	time.Sleep(deadAfter + 2*time.Second) // the logs are kept until then, and checked once per second
	resume(s.t)
	s.absent.Store(nil)

	defer s.repeat(r, false, s.scan, func(ctx context.Context, r *rand.Rand) {
		q := newRange(r, hot)
		q.Serializable, q.Revision = true, oneOf(r, 0, s.compacting.Load()) // the old replica has the latter too
		s.readRange(ctx, n, q)
	})()
	behind, caughtUp := context.WithCancel(s.ctx)
	var group sync.WaitGroup
	group.Go(func() {
		defer caughtUp()
		s.awaitReplica(n, s.observed.Load())
	})
	for ; behind.Err() == nil && n.snapshots == before; time.Sleep(time.Millisecond) {
		s.readLog(n)
	}
	// A pass cannot start once the snapshot is complete, and must still be running then.
	_, _ = n.Defragment(behind, &pb.DefragmentRequest{}) // the pass continues if the call is canceled
	group.Wait()
	s.readLog(n)
	if n.snapshots > before {
		s.saw("snapshot over a replica")
	} else {
		s.padding = min(2*s.padding, paddingMax)
	}
}

// The number of large writes after which a node needs a snapshot depends on the sizes of socket
// buffers and the speed of flushes, so it grows between these bounds until it suffices.
const paddingMin, paddingMax = 16, 128

// pad fills the log, which all keyspaces share, through a keyspace that it drops afterward.
func (s *soak) pad(r *rand.Rand) {
	value := strings.Repeat("x", 24<<10)      // the log keeps the entries of a partition that has less than 64 KiB of them
	pace := time.Tick(150 * time.Millisecond) // leaves time for the flushes
	for range s.padding {
		s.retry("a large write", func(ctx context.Context) error {
			_, err := s.db.In("padding").Put(ctx, []byte("k"), make([]byte, 768<<10))
			if err == nil {
				_, err = s.db.Put(ctx, []byte("padding"), []byte(value))
			}
			return err
		})
		s.write(r, edit{listed.part(r, 1), value})
		<-pace
	}
	s.retry("dropping a keyspace", func(ctx context.Context) error {
		return unless(kv.NotFound, s.db.Admin().DropKeyspace(ctx, "padding"))
	})
	_ = s.db.Admin().ForceDrop(s.ctx, "padding") // only spares the node a snapshot of it
}

// stutter pauses a follower during a write and a compaction, so that it applies both at once, in the
// middle of its reads. The leader keeps running, because a pause would replace it.
func (s *soak) stutter(ctx context.Context, r *rand.Rand, n *node) {
	if s.follows(ctx, n) {
		s.absent.Store(n)
		n.Pause(s.t)
	}
	s.writeAndCompact(ctx, r)
	n.Continue(s.t)
	s.absent.Store(nil)
	s.writeAndCompact(ctx, r)
}

// follows reports whether a node is known not to lead the revisioned keyspace.
func (s *soak) follows(ctx context.Context, n *node) bool {
	ctx, cancel := context.WithTimeout(ctx, waitMax)
	defer cancel()
	a, err := n.Status(ctx, &pb.StatusRequest{})
	return err == nil && a.Leader != uint64(n.ID)
}

// unless ignores the error that shows that an earlier attempt has succeeded.
func unless(kind kv.Kind, err error) error {
	if kv.KindOf(err) == kind {
		return nil
	}
	return err
}

// choosePartition returns a partition of either keyspace, or one with the ID 0 if that fails.
func (s *soak) choosePartition(ctx context.Context, r *rand.Rand) kv.PartitionInfo {
	p, _ := s.db.In(oneOf(r, "etcd", "etcd", "default")).Admin().Locate(ctx, keyOf(r.IntN(ordinary.to)))
	return p
}

// moveLeader moves a leader. The cluster may refuse this and the following changes, for example during
// a move of its own, so they count only if they succeed.
func (s *soak) moveLeader(ctx context.Context, r *rand.Rand) {
	p := s.choosePartition(ctx, r)
	to := oneOf(r, slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return n.ID == p.Leader })...)
	if p.Leader != 0 && s.db.Admin().MoveLeader(ctx, p.Descriptor.Partition, to.ID) == nil {
		s.saw("leader change")
	}
}

// moveReplica removes a replica, and creates it again on the same node.
func (s *soak) moveReplica(ctx context.Context, r *rand.Rand) {
	d, n := s.choosePartition(ctx, r).Descriptor, oneOf(r, s.nodes...)
	if len(d.Replicas) == len(s.nodes) && s.db.Admin().ChangeReplicas(ctx, d.Partition, 0, n.ID) == nil {
		_ = s.db.Admin().ChangeReplicas(ctx, d.Partition, n.ID, 0) // otherwise the cluster repairs the partition
		s.saw("replica move")
	}
}

func (s *soak) split(ctx context.Context, r *rand.Rand) {
	if _, err := s.db.Admin().Split(ctx, keyOf(r.IntN(ordinary.to))); err == nil {
		s.saw("split")
	}
}

// awaitReplica waits until a node has applied a revision. HashKV always reads the node's own replica.
func (s *soak) awaitReplica(n *node, revision int64) {
	s.retry("waiting for a replica", func(ctx context.Context) error {
		_, err := n.HashKV(ctx, &pb.HashKVRequest{Revision: revision})
		if errors.Is(err, rpctypes.ErrGRPCFutureRev) {
			return kv.Errorf(kv.Unavailable, "node %d has not reached revision %d", n.ID, revision)
		}
		return err
	})
}
