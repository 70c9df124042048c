package slowio

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

var objects = flag.Int("objects", 12_000, "number of keys in TestListsAndWatchesAgree; the default exceeds one page")

// list reads all keys in pages at one revision, as Kubernetes does. Each page must count the keys from
// its start to the end of the range (etcd issue 6145, kine pull request 271).
func list(ctx context.Context, conn *grpc.ClientConn, revision int64, keysOnly bool) (all []*mvccpb.KeyValue, _ int64, _ error) {
	q := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 10_000, Revision: revision, KeysOnly: keysOnly}
	var totals []int
	for more := true; more; {
		page, err := pb.NewKVClient(conn).Range(ctx, q)
		if err != nil {
			return nil, 0, err
		}
		if q.Revision == 0 {
			q.Revision = page.Header.Revision
		}
		totals, all = append(totals, len(all)+int(page.Count)), append(all, page.Kvs...)
		if more = page.More; more {
			q.Key = append(slices.Clone(all[len(all)-1].Key), 0)
		}
	}
	if slices.Min(totals) != len(all) || slices.Max(totals) != len(all) {
		return nil, 0, fmt.Errorf("revision %d has %d keys, but its pages imply the totals %v", q.Revision, len(all), totals)
	}
	return all, q.Revision, nil
}

// compare checks the mirror against lists with and without values.
func (m *mirror) compare(ctx context.Context, conn *grpc.ClientConn) error {
	for _, keysOnly := range []bool{false, true} {
		all, _, err := list(ctx, conn, m.revision, keysOnly)
		if err != nil || len(all) != len(m.keys) {
			return fmt.Errorf("listed %d keys, want %d: %v", len(all), len(m.keys), err)
		}
		for _, got := range all {
			want := proto.CloneOf(m.keys[string(got.Key)])
			if keysOnly && want != nil {
				want.Value = nil
			}
			if !proto.Equal(got, want) {
				return fmt.Errorf("listed %.200v, want %.200v", got, want)
			}
		}
	}
	return nil
}

// listWatch is a cluster with a mirror at its last node. Writes go to its first node.
type listWatch struct {
	*cluster.Cluster
	t      *testing.T
	ctx    context.Context
	conns  []*grpc.ClientConn
	store  pb.KVClient
	mirror *mirror
}

const watchedNode = 2

func (w *listWatch) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// relist replaces the mirror with a new list and watch.
func (w *listWatch) relist() {
	all, revision, err := list(w.ctx, w.conns[watchedNode], 0, false)
	w.must(err)
	w.mirror = newMirror(all, revision)
	w.must(w.mirror.watch(w.ctx, w.conns[watchedNode]))
}

// underLoad calls act beside writers and lists, and then checks the mirror against every node.
func (w *listWatch) underLoad(act func()) {
	w.t.Helper()
	var stop atomic.Bool
	errs := make(chan error, 3)
	repeat := func(f func() error) {
		err := f()
		for err == nil && !stop.Load() {
			err = f()
		}
		errs <- err
	}
	go repeat(func() error { return churn(w.ctx, w.store, 16, 100, 5000) })
	go repeat(func() error {
		_, _, err := list(w.ctx, w.conns[1], 0, true)
		return err
	})
	go func() { errs <- w.mirror.follow() }()
	time.Sleep(time.Second) // followers switch to their logs only once the keyspace is busy
	act()
	stop.Store(true)
	w.must(errors.Join(<-errs, <-errs))
	_, err := w.store.Put(w.ctx, &pb.PutRequest{Key: []byte("end")})
	w.must(errors.Join(err, <-errs))
	for _, conn := range w.conns {
		w.must(w.mirror.compare(w.ctx, conn))
	}
}

// firstResult returns the first response of a watch that has events or cancels it.
func (w *listWatch) firstResult(m *mirror) *pb.WatchResponse {
	w.t.Helper()
	for {
		r, err := m.stream.Recv()
		if w.must(err); r.Canceled || len(r.Events) > 0 {
			return r
		}
	}
}

func (w *listWatch) watchFrom(revision int64) *mirror {
	m := newMirror(nil, revision-1)
	w.must(m.watch(w.ctx, w.conns[watchedNode]))
	return m
}

const deadAfter = 3 * time.Second

// missLog freezes the watched node until it needs a snapshot, and calls meanwhile before it resumes.
func (w *listWatch) missLog(meanwhile func()) {
	n := w.Nodes[watchedNode]
	snapshots := func() int { return strings.Count(n.Log(), "received a snapshot") }
	before := snapshots()
	n.Pause(w.t)
	w.must(churn(w.ctx, w.store, 8, 60, 1<<20))
	meanwhile()
	time.Sleep(deadAfter + 2*time.Second) // the log is kept until then, and checked once per second
	n.Continue(w.t)
	w.Eventually(w.t, "the node receives a snapshot", func() error {
		if snapshots() == before {
			return errors.New("its log mentions none")
		}
		return nil
	})
}

// TestListsAndWatchesAgree checks the cached counts, the indexes and the watches at followers against
// each other, in situations that have been reported as bugs of other stores.
func TestListsAndWatchesAgree(t *testing.T) {
	cluster.NeedStrace(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	w := &listWatch{Cluster: cluster.New(t, 3, "--dead-after", deadAfter.String()), t: t, ctx: ctx}
	w.conns = startWithEtcdPorts(t, w.Cluster)
	w.store = pb.NewKVClient(w.conns[0])
	for i := 0; i < *objects; {
		var batch pb.TxnRequest
		for ; len(batch.Success) < 100; i++ {
			put := &pb.PutRequest{Key: fmt.Append(nil, "k", i), Value: make([]byte, i%400)}
			batch.Success = append(batch.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		_, err := w.store.Txn(ctx, &batch)
		w.must(err)
	}
	w.relist()
	w.underLoad(func() {
		defer w.Nodes[0].DelaySyncs(t, 50*time.Millisecond)()
		moveEtcdLeader(t, w.Cluster, w.Nodes[watchedNode])
		moveEtcdLeader(t, w.Cluster, w.Nodes[1])
	})
	w.watchAcrossSnapshot()
	w.compactAtDeletion()
	w.dropAndRestore()
}

// watchAcrossSnapshot checks that a snapshot hides no event from a current watcher (etcd issue 8411).
func (w *listWatch) watchAcrossSnapshot() {
	w.underLoad(func() { w.missLog(func() {}) })
}

// compactAtDeletion compacts at the revision of a deletion that the watched node has missed. Its
// watcher must learn of the compaction (etcd issue 13822), and one that waits for a future revision
// must get it (pull request 9775). A watch from the deletion must see it (issue 18089), also after a
// restart (issue 19179).
func (w *listWatch) compactAtDeletion() {
	var deleted int64
	const ahead = 500 // more than the writes of missLog
	at := w.mirror.revision + ahead
	future := w.watchFrom(at)
	_, err := future.stream.Recv()
	w.must(err)
	w.missLog(func() {
		r, err := w.store.DeleteRange(w.ctx, &pb.DeleteRangeRequest{Key: []byte("end")})
		w.must(err)
		deleted = r.Header.Revision
		w.must(churn(w.ctx, w.store, 10, ahead/10, 10))
		_, err = w.store.Compact(w.ctx, &pb.CompactionRequest{Revision: deleted, Physical: true})
		w.must(err)
	})
	// The mirror may still receive everything from the leader's memory, but it must not skip an event.
	if err := w.mirror.follow(); err != nil && !strings.Contains(err.Error(), fmt.Sprint("compact_revision:", deleted)) {
		w.t.Fatal(err)
	}
	if r := w.firstResult(future); r.Canceled || r.Events[0].Kv.ModRevision != at {
		w.t.Fatalf("a watch from the future revision %d got %.300v", at, r)
	}
	expectDeletion := func() {
		if r := w.firstResult(w.watchFrom(deleted)); r.Canceled || r.Events[0].Type != mvccpb.Event_DELETE || r.Events[0].Kv.ModRevision != deleted {
			w.t.Fatalf("a watch from the deletion at %d got %.300v", deleted, r)
		}
	}
	expectDeletion()
	for _, conn := range w.conns {
		_, err := pb.NewMaintenanceClient(conn).Defragment(w.ctx, &pb.DefragmentRequest{})
		w.must(err)
	}
	w.KillAll(w.t)
	w.Restart(w.t)
	expectDeletion()
	w.relist()
}

// dropAndRestore checks that nothing of a dropped keyspace is served from its successor.
func (w *listWatch) dropAndRestore() {
	dir := w.t.TempDir()
	w.MustCLI(w.t, "backup", dir, "--keyspace", "etcd")
	saved, _, err := list(w.ctx, w.conns[0], 0, false)
	w.must(err)
	w.underLoad(func() {})
	w.must(w.Client(w.t).Admin().DropKeyspace(w.ctx, "etcd"))
	if err := w.mirror.follow(); err == nil || w.ctx.Err() != nil {
		w.t.Fatalf("the watch of a dropped keyspace did not end: %v", err)
	}
	w.MustCLI(w.t, "restore", dir, "--keyspace", "etcd")
	for _, conn := range w.conns {
		w.Eventually(w.t, "the port serves the restored keys", func() error { return newMirror(saved, 0).compare(w.ctx, conn) })
	}
	if r := w.firstResult(w.watchFrom(w.mirror.revision + 1)); r.CompactRevision == 0 {
		w.t.Fatalf("a watch from a lost revision got %.300v", r)
	}
	w.relist()
	w.underLoad(func() {})
}
