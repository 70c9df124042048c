package health

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestLagOfAnEtcdWatcher(t *testing.T) {
	t.Parallel()
	c, conns := withEtcd(t, 1)
	for range 40 {
		_, err := pb.NewKVClient(conns[0]).Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)})
		check(t, err)
	}
	time.Sleep(4 * time.Second) // the lag is the age of these writes
	awaitPage(t, c, "/metrics", `kvd_feed_lag_seconds 0\n`)
	stream, err := pb.NewWatchClient(conns[0]).Watch(t.Context(), grpc.MaxCallRecvMsgSize(64<<20))
	check(t, err)
	check(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1}}}))
	awaitPage(t, c, "/metrics", `kvd_feed_lag_seconds [1-9]\d?[.\n]`)
	for received := 0; received < 40; {
		r, err := stream.Recv()
		check(t, err)
		received += len(r.Events)
	}
	awaitPage(t, c, "/metrics", `kvd_feed_lag_seconds 0\n`)
}

// TestWritersOutrunARebuild has writers fill the log that is kept for a slow snapshot. They are slowed
// down without failing, and the status says why.
func TestWritersOutrunARebuild(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3, "--snapshot-bytes-per-second", "256KiB", "--loops", "1", "--log-keep-bytes", "2MiB", "--log-segment-bytes", "1MiB")
	db, value := c.Client(t), make([]byte, 256<<10)
	for i := range byte(64) {
		_, err := db.Put(t.Context(), []byte{i}, value)
		check(t, err)
	}
	c.Nodes[2].Kill(t)
	c.Nodes[2].Wipe(t)
	c.Nodes[2].Restart(t)
	awaitPage(t, c, "/metrics", `kvd_snapshot_bytes_total\{direction="sent"\} [1-9](\d{5}|\.\d*e)`)

	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()
	writer.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			if _, err := db.Put(ctx, []byte("k"), value); err != nil && ctx.Err() == nil {
				t.Error(err)
				return
			}
		}
	})
	awaitProblem(t, c, kv.ProblemBacklogs, "slowed down until a replica has caught up")
	awaitPage(t, c, "/metrics", `kvd_write_pressure [1-7]`)
	awaitPage(t, c, "/metrics", `kvd_writes_delayed_total [1-9]`)
	fires(t, c, "KvdBacklog")
}
