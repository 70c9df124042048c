package differential

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", 1, "the number of seeds for each shape")
	huge      = flag.Bool("huge", false, "also run the shape with 300 MB")
)

// deadline bounds each request. It only keeps a broken run from hanging.
const deadline = 2 * time.Minute

// shape is the data of a run.
type shape struct {
	name       string
	keys       int
	valueBytes int // of the values that fill the store
	steps      int
	// fragile data takes long to write, so only the last request deletes much of it.
	fragile bool
}

// Each shape crosses some of kvd's internal limits.
var shapes = []shape{
	// None: keys collide often, so options and errors combine in many ways.
	{name: "few", keys: 24, valueBytes: 8, steps: 2000},
	// Pages of 1,000 keys, 1 MiB and 4 MiB; gRPC's default of 4 MiB; values in the engine's blob files.
	{name: "pages", keys: 2500, valueBytes: 2500, steps: 300, fragile: true},
	// 4,096 keys that a transaction reads on the event loop; 100,000 in a commit and in a page.
	{name: "keys", keys: 105_000, valueBytes: 4, steps: 30, fragile: true},
	// 32 MiB of recent changes, a commit of 64 MiB, a message of 71 MiB between nodes.
	{name: "bytes", keys: 80, valueBytes: 1_000_000, steps: 20, fragile: true},
	// 256 MiB to sort, or to read in one transaction.
	{name: "huge", keys: 300, valueBytes: 1_000_000, steps: 10, fragile: true},
}

func TestAgainstEtcd(t *testing.T) {
	for i, s := range shapes {
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprintf("%s/seed=%d", s.name, seed), func(t *testing.T) {
				if testing.Short() && s.fragile || s.name == "huge" && !*huge {
					t.Skip("takes long")
				}
				r := &run{
					t: t, etcd: start(t, store.Etcd, 1)[0], kvd: start(t, store.KVD, 3),
					generator: generator{Rand: rand.New(rand.NewPCG(seed, uint64(i))), shape: s, revision: 1},
				}
				r.perform()
				t.Logf("%d requests, %d of them refused by both, %d refused as documented; %d events", r.requests, r.refused, r.excused, r.events)
			})
		}
	}
}

// start returns a connection to each member of a new store. etcd's client is left out, because it
// would retry requests and merge fragments.
func start(t *testing.T, kind store.Kind, members int) (conns []*grpc.ClientConn) {
	s, err := store.Start(t.Context(), store.Options{Kind: kind, Dir: t.TempDir(), Members: members})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	for _, m := range s.Members {
		conn, err := grpc.NewClient("passthrough:///"+m.Address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		conns = append(conns, conn)
	}
	return conns
}

// run is one seed of one shape.
type run struct {
	generator
	t       *testing.T
	etcd    *grpc.ClientConn
	kvd     []*grpc.ClientConn
	watches []*watchPair

	requests, refused, excused, events, differences int
}

func (r *run) perform() {
	for _, q := range r.filling() {
		r.compare(q)
	}
	for range r.steps {
		r.step()
	}
	// Every run also puts the whole store into each kind of request, and into one revision.
	r.closeWatches(0)
	r.compare(&pb.LeaseTimeToLiveRequest{ID: fillLease, Keys: true})
	for _, q := range r.wholeReads() {
		r.compare(q)
	}
	prev := r.oneIn(2)
	r.openWatch(r.wholeWatch(0, prev))
	r.compare(r.wholeDelete())
	r.compare(&pb.PutRequest{Key: r.key()})
	r.openWatch(r.wholeWatch(max(r.compacted, 1), !prev))
	r.closeWatches(0)
	r.compare(&pb.RangeRequest{Key: everything, RangeEnd: everything})
}

func (r *run) step() {
	const watchesMax = 3
	switch n := r.IntN(100); {
	case n < 5:
		r.closeWatches(watchesMax - 1)
		r.openWatch(r.watch())
	case n < 7:
		r.closeWatches(0) // what a watcher misses beside a compaction depends on timing
		q := &pb.CompactionRequest{Revision: r.someRevision(), Physical: true}
		if r.compare(q) {
			r.compacted = q.Revision
		}
	default:
		r.compare(r.request())
	}
}

// compare sends a request to both sides, and reports whether etcd accepted it.
func (r *run) compare(q proto.Message) bool {
	r.requests++
	node := r.IntN(len(r.kvd))
	got, gotErr := r.send(r.kvd[node], q)
	if documentedRefusal(q, gotErr) {
		r.excused++
		return false
	}
	want, wantErr := r.send(r.etcd, forEtcd(q))
	if wantErr != nil {
		r.refused++
	} else {
		r.revision = max(r.revision, want.(interface{ GetHeader() *pb.ResponseHeader }).GetHeader().GetRevision())
	}
	differs := func() string {
		if gotErr == nil && wantErr == nil {
			return difference(got.ProtoReflect(), want.ProtoReflect())
		}
		if g, w := status.Convert(gotErr), status.Convert(wantErr); g.Code() != w.Code() || g.Message() != w.Message() {
			return fmt.Sprintf("the error: kvd %v, etcd %v", gotErr, wantErr)
		}
		return ""
	}
	d := differs()
	for end := time.Now().Add(deadline / 10); d != "" && mayBeStale(q) && time.Now().Before(end); d = differs() {
		time.Sleep(10 * time.Millisecond)
		got, gotErr = r.send(r.kvd[node], q)
	}
	r.report(node, q, d)
	return wantErr == nil
}

// report fails the test if there is a difference. After a few the two states may have diverged.
func (r *run) report(node int, q proto.Message, difference string) {
	if difference == "" {
		return
	}
	r.t.Errorf("request %d, to node %d at revision %d, compacted at %d: %s\n%s", r.requests, node, r.revision, r.compacted, difference, describe(q))
	if r.differences++; r.differences == 5 {
		r.t.FailNow()
	}
}

// streamed is a range that is sent to RangeStream.
type streamed struct{ *pb.RangeRequest }

// send returns the response without what may differ.
func (r *run) send(conn *grpc.ClientConn, request proto.Message) (response proto.Message, err error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), deadline)
	defer cancel()
	kv, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	switch q := request.(type) {
	case *pb.RangeRequest:
		response, err = kv.Range(ctx, q)
	case streamed:
		response, err = readStream(ctx, kv, q.RangeRequest)
	case *pb.PutRequest:
		response, err = kv.Put(ctx, q)
	case *pb.DeleteRangeRequest:
		response, err = kv.DeleteRange(ctx, q)
	case *pb.TxnRequest:
		response, err = kv.Txn(ctx, q)
	case *pb.CompactionRequest:
		response, err = kv.Compact(ctx, q)
	case *pb.LeaseGrantRequest:
		response, err = leases.LeaseGrant(ctx, q)
	case *pb.LeaseRevokeRequest:
		response, err = leases.LeaseRevoke(ctx, q)
	case *pb.LeaseTimeToLiveRequest:
		response, err = leases.LeaseTimeToLive(ctx, q)
	case *pb.LeaseLeasesRequest:
		response, err = leases.LeaseLeases(ctx, q)
	case *pb.LeaseKeepAliveRequest:
		response, err = renew(ctx, leases, q)
	default:
		r.t.Fatalf("a request of type %T", q)
	}
	if err == nil {
		normalize(request, response)
	}
	return response, err
}

// readStream merges the parts of a streamed range, as etcd's API defines it.
func readStream(ctx context.Context, kv pb.KVClient, q *pb.RangeRequest) (*pb.RangeResponse, error) {
	stream, err := kv.RangeStream(ctx, q)
	whole := &pb.RangeResponse{}
	for err == nil {
		var part *pb.RangeStreamResponse
		if part, err = stream.Recv(); err == nil {
			proto.Merge(whole, part.RangeResponse)
		}
	}
	if errors.Is(err, io.EOF) {
		return whole, nil
	}
	return nil, err
}

func renew(ctx context.Context, leases pb.LeaseClient, q *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	stream, err := leases.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(q) // Recv returns the stream's error
	return stream.Recv()
}
