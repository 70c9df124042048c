package memory

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// With this limit the budget has 64 MiB, of which one request can hold 48 MiB.
const limit = "192MiB"

var megabyte = make([]byte, 1e6)

type world struct {
	*cluster.Cluster
	ctx   context.Context
	ports []string // for etcd's clients
}

func TestBudget(t *testing.T) {
	w := &world{Cluster: cluster.New(t, 3, "--memory-limit", limit), ports: cluster.FreeAddresses(t, 3)}
	for i, n := range w.Nodes {
		n.Flags = []string{"--etcd-listen", w.ports[i]}
	}
	w.Restart(t)
	w.WaitHealthy(t)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"commits", w.commits},
		{"canceled uploads", w.canceledUploads},
		{"stream", w.stream},
		{"gets", w.gets},
		{"listings", w.listings},
		{"transactions", w.transactions},
		{"abandoned", w.abandoned},
		{"stalled", w.stalled},
		{"idle", w.idle},
		{"headers", w.headers},
		{"connections", w.connections},
		{"crash", w.crash},
	} {
		t.Run(step.name, func(t *testing.T) {
			var cancel func()
			w.ctx, cancel = context.WithTimeout(t.Context(), cluster.Patience)
			defer cancel()
			step.run(t)
			w.Eventually(t, "all charges are released", w.released)
		})
	}
}

var inUse = regexp.MustCompile(`(?m)^kvd_memory_used_bytes\{class="(bulk|page)"\} (.*)$`)

func (w *world) released() error {
	for _, n := range w.Nodes {
		r, err := http.Get("http://" + n.Admin + "/metrics")
		if err != nil {
			return err
		}
		text, err := io.ReadAll(r.Body)
		found := inUse.FindAllStringSubmatch(string(text), -1)
		if _ = r.Body.Close(); len(found) != 2 || found[0][2] != "0" || found[1][2] != "0" {
			return fmt.Errorf("node %d has %q (%v)", n.ID, found, err)
		}
	}
	return nil
}

func dial(t *testing.T, address string, options ...grpc.DialOption) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(), grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(1<<30)))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// together runs two calls for each node at once. Each is repeated while it gets a retryable refusal.
func (w *world) together(t *testing.T, call func(node, i int) error) {
	var all sync.WaitGroup
	for i := range 2 * len(w.Nodes) {
		all.Go(func() {
			err := call(i%len(w.Nodes), i)
			for status.Code(err) == codes.Unavailable && w.ctx.Err() == nil {
				err = call(i%len(w.Nodes), i)
			}
			if err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		})
	}
	all.Wait()
}

func wantRefusedForGood(t *testing.T, err error) {
	t.Helper()
	var e *kv.Error
	permanent := errors.As(err, &e) && e.Kind == kv.Limit || status.Code(err) == codes.InvalidArgument || status.Code(err) == codes.ResourceExhausted
	if !permanent || !strings.Contains(err.Error(), "--memory-limit") {
		t.Errorf("got %v, want a permanent refusal that names the setting", err)
	}
}

func (w *world) commits(t *testing.T) {
	commit := func(db *client.Client, prefix string, megabytes int) error {
		_, err := db.Update(w.ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range megabytes {
				tx.Put(fmt.Append(nil, prefix, i), megabyte)
			}
			return nil
		})
		return err
	}
	db := w.Client(t)
	w.together(t, func(_, i int) error { return commit(w.Client(t), fmt.Sprint(i, "/"), 8) }) // one fits at a time
	wantRefusedForGood(t, commit(db, "refused/", 20))
	if _, err := db.Get(w.ctx, []byte("refused/0")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("after the refusal: %v", err)
	}
}

// stream sends long batches over gRPC instead of a pipe. Their requests are for no partition.
func (w *world) stream(t *testing.T) {
	s, err := kvpb.NewKVClient(dial(t, w.Nodes[0].Address)).Stream(w.ctx)
	if err != nil {
		t.Fatal(err)
	}
	send := func(id uint64, megabytes int) error {
		writes := slices.Repeat([]kv.Write{{Kind: kv.WritePut, Key: kv.MakeKey(1, []byte("k")), Value: megabyte}}, megabytes)
		q := &kv.Request{Partition: 1 << 20, Commit: &kv.Commit{ID: kv.TxID{1}, Writes: writes}}
		_ = s.Send(&kvpb.OpBatch{Frames: wire.AppendRequest(wire.AppendHead(nil, 0), id, 0, q)}) // Recv has the error
		for {
			if m, err := s.Recv(); err != nil || len(m.Frames) > wire.HeadBytes {
				return err
			}
		}
	}
	for id := range uint64(3) {
		if err := send(1+id, 8); err != nil {
			t.Fatal(err)
		}
	}
	wantRefusedForGood(t, send(9, 20))
}

func (w *world) gets(t *testing.T) {
	keys := slices.Repeat([][]byte{[]byte("0/0")}, 60)
	if found, err := w.Client(t).GetMany(w.ctx, keys); err != nil || len(found) != len(keys) { // the client asks in parts
		t.Errorf("%d values: %v", len(found), err)
	}
	get := func(node, n int) error {
		q := &apipb.ReadRequest{Keys: slices.Repeat([]*apipb.Key{{Key: keys[0]}}, n)}
		a, err := apipb.NewKeysClient(dial(t, w.Nodes[node].Address)).Read(w.ctx, q)
		if err == nil && len(a.Pairs) != n {
			t.Errorf("%d of %d values", len(a.Pairs), n)
		}
		return err
	}
	w.together(t, func(node, _ int) error { return get(node, 10) })
	for node := range w.Nodes { // one of them reads for itself
		wantRefusedForGood(t, get(node, len(keys)))
	}
}

func listing(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(prefix + "\xff")}
}

func (w *world) listings(t *testing.T) {
	var revision int64
	for i := range 60 {
		w.Eventually(t, "a put", func() error {
			a, err := pb.NewKVClient(dial(t, w.ports[i%3])).Put(w.ctx, &pb.PutRequest{Key: fmt.Appendf(nil, "k/%d/%02d", i/30, i), Value: megabyte})
			revision = a.GetHeader().GetRevision()
			return err
		})
	}
	w.together(t, func(node, i int) error {
		half := listing("k/0/")
		half.Serializable, half.Revision = i >= len(w.ports), revision
		a, err := pb.NewKVClient(dial(t, w.ports[node])).Range(w.ctx, half)
		if status.Code(err) == codes.OutOfRange { // the replica is behind
			return status.Error(codes.Unavailable, err.Error())
		}
		if err == nil && len(a.Kvs) != 30 {
			t.Errorf("%d rows", len(a.Kvs))
		}
		return err
	})
	for i := range 2 * len(w.ports) {
		all := listing("k/")
		all.Serializable = i%2 == 1
		w.Eventually(t, "the replica has all keys", func() error {
			_, err := pb.NewKVClient(dial(t, w.ports[i/2])).Range(w.ctx, all)
			if err == nil {
				return errors.New("the listing has succeeded")
			}
			wantRefusedForGood(t, err)
			return nil
		})
	}
	stream, err := pb.NewKVClient(dial(t, w.ports[1])).RangeStream(w.ctx, listing("k/"))
	rows := 0
	for err == nil {
		var page *pb.RangeStreamResponse
		page, err = stream.Recv()
		rows += len(page.GetRangeResponse().GetKvs())
	}
	if err != io.EOF || rows != 60 {
		t.Errorf("a stream has %d rows: %v", rows, err)
	}
}

func (w *world) transactions(t *testing.T) {
	putAndList := func(node int, key, prefix string) error {
		_, err := pb.NewKVClient(dial(t, w.ports[node])).Txn(w.ctx, &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}},
			{Request: &pb.RequestOp_RequestRange{RequestRange: listing(prefix)}},
		}})
		return err
	}
	w.together(t, func(node, i int) error { return putAndList(node, fmt.Sprint("mark/", i), "k/0/0") })
	for node := range w.ports {
		wantRefusedForGood(t, putAndList(node, "mark/refused", "k/"))
	}
	a, err := pb.NewKVClient(dial(t, w.ports[0])).Range(w.ctx, listing("mark/"))
	if err != nil || len(a.Kvs) != 6 || slices.ContainsFunc(a.Kvs, func(x *mvccpb.KeyValue) bool { return x.Version != 1 }) {
		t.Errorf("not exactly one write for each success: %v, %v", a, err)
	}
}

// cutConn ends after a megabyte has been read.
type cutConn struct {
	net.Conn
	read int
}

func (c *cutConn) Read(b []byte) (int, error) {
	if c.read > len(megabyte) {
		_ = c.Close()
	}
	n, err := c.Conn.Read(b)
	c.read += n
	return n, err
}

// abandoned has clients vanish in the middle of a response.
func (w *world) abandoned(t *testing.T) {
	for _, port := range w.ports {
		conn := dial(t, port, grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
			return &cutConn{Conn: c}, err
		}))
		if _, err := pb.NewKVClient(conn).Range(w.ctx, listing("k/0/")); err == nil {
			t.Error("the response arrived")
		}
	}
}

// stalledConn stops reading after a megabyte, until it is resumed.
type stalledConn struct {
	net.Conn
	read    int
	stalled func()
	resume  <-chan struct{}
}

func (c *stalledConn) Read(b []byte) (int, error) {
	if c.read > len(megabyte) {
		c.stalled()
		<-c.resume
	}
	n, err := c.Conn.Read(b)
	c.read += n
	return n, err
}

// stalled has a client stop reading a large response. The status reports that another client is
// waiting for that memory, and the node disconnects the first one.
func (w *world) stalled(t *testing.T) {
	stalled, resume := make(chan struct{}), make(chan struct{})
	conn := dial(t, w.ports[0], grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		return &stalledConn{Conn: c, stalled: sync.OnceFunc(func() { close(stalled) }), resume: resume}, err
	}), grpc.WithDisableRetry(), grpc.WithInitialWindowSize(4<<20), grpc.WithInitialConnWindowSize(4<<20))
	var calls sync.WaitGroup
	defer calls.Wait()
	defer close(resume)
	calls.Go(func() {
		if _, err := pb.NewKVClient(conn).Range(w.ctx, listing("k/0/")); err == nil {
			t.Error("the stalled client got its response")
		}
	})
	select {
	case <-stalled:
	case <-w.ctx.Done():
		t.Fatal("the response never began")
	}
	other, served := pb.NewKVClient(dial(t, w.ports[0])), make(chan error, 1)
	calls.Go(func() {
		_, err := other.Range(w.ctx, listing("k/0/"))
		for status.Code(err) == codes.Unavailable {
			_, err = other.Range(w.ctx, listing("k/0/"))
		}
		served <- err
	})
	w.Eventually(t, "the status reports the shortage", func() error {
		if out := w.CLI(t, "status").Stdout; !strings.Contains(out, "waiting for its memory budget") {
			return errors.New(out)
		}
		return nil
	})
	if err := <-served; err != nil {
		t.Errorf("the waiting client: %v", err)
	}
}

// crash kills all nodes right after commits that are large enough to be staged and to be applied in
// steps (rules S15 and S16), and that small writes to another partition have overtaken.
func (w *world) crash(t *testing.T) {
	const commits, values = 3, 9
	w.MustCLI(t, "keyspace", "create", "small")
	db := w.Client(t)
	small := db.In("small")
	value := func(i, j int) []byte { return bytes.Repeat([]byte{byte(i*values + j)}, len(megabyte)) }
	var added int64
	var adding sync.WaitGroup
	done := make(chan struct{})
	adding.Go(func() {
		for w.ctx.Err() == nil {
			if _, err := small.Put(w.ctx, []byte("n"), fmt.Append(nil, added+1)); err != nil {
				t.Errorf("a small write: %v", err)
				return
			}
			added++
			select {
			case <-done:
				return
			default:
			}
		}
	})
	for i := range commits {
		if _, err := db.Update(w.ctx, func(_ context.Context, tx *client.Tx) error {
			for j := range values {
				tx.Put(fmt.Append(nil, "crash/", i, j), value(i, j))
			}
			return nil
		}); err != nil {
			t.Errorf("commit %d: %v", i, err)
		}
	}
	close(done)
	adding.Wait()
	w.KillAll(t)
	w.Restart(t)
	w.WaitHealthy(t)
	if p, err := small.Get(w.ctx, []byte("n")); err != nil || string(p.Value) != fmt.Sprint(added) {
		t.Errorf("after %d small writes the value is %q: %v", added, p.Value, err)
	}
	for n := range commits * values {
		i, j := n/values, n%values
		if p, err := db.Get(w.ctx, fmt.Append(nil, "crash/", i, j)); err != nil || !bytes.Equal(p.Value, value(i, j)) {
			t.Errorf("value %d of commit %d is lost or wrong: %v", j, i, err)
		}
	}
	w.Check(t)
}
