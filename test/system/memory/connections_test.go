package memory

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

var heapAlloc = regexp.MustCompile(`(?m)^# HeapAlloc = (\d+)$`)

// liveBytes returns the sum of the nodes' heaps after a garbage collection.
func (w *world) liveBytes(t *testing.T) (sum int) {
	for _, n := range w.Nodes {
		r, err := http.Get("http://" + n.Admin + "/debug/pprof/heap?gc=1&debug=1")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(r.Body)
		found := heapAlloc.FindSubmatch(text)
		if _ = r.Body.Close(); found == nil {
			t.Fatalf("node %d has no heap profile: %.200s (%v)", n.ID, text, err)
		}
		bytes, _ := strconv.Atoi(string(found[1]))
		sum += bytes
	}
	return sum
}

// idle has many clients read one large value each, and then stay connected.
func (w *world) idle(t *testing.T) {
	const clients = 100
	if _, err := w.Client(t).Put(w.ctx, []byte("idle"), megabyte); err != nil {
		t.Fatal(err)
	}
	w.liveBytes(t) // it takes two collections to empty the pools
	before := w.liveBytes(t)
	for range clients {
		if _, err := w.Client(t).Get(w.ctx, []byte("idle")); err != nil {
			t.Fatal(err)
		}
	}
	w.Eventually(t, "the connections keep no responses", func() error {
		if each := (w.liveBytes(t) - before) / clients; each > len(megabyte)/4 {
			return fmt.Errorf("each client takes %d bytes", each)
		}
		return nil
	})
}

// connections opens more connections to one port than its node has memory for.
func (w *world) connections(t *testing.T) {
	const least, most = 500, 600 // around half of the budget, at 64 KiB each
	var err error
	served := -1
	for ; err == nil && served <= most; served++ {
		_, err = pb.NewKVClient(dial(t, w.ports[0])).Range(w.ctx, &pb.RangeRequest{Key: []byte("k")}, grpc.WaitForReady(false))
	}
	if status.Code(err) != codes.Unavailable || served < least {
		t.Fatalf("after %d connections, got %v; want a refusal after %d to %d", served, err, least, most)
	}
	w.MustCLI(t, "--target", w.Nodes[0].Address, "put", "beside", "a full port")
	w.Eventually(t, "the log names the remedy", func() error {
		if !strings.Contains(w.Nodes[0].Log(), "or a higher --memory-limit") {
			return errors.New(w.Nodes[0].LogTail())
		}
		return nil
	})
	w.Eventually(t, "the status reports the full port", func() error {
		if out := w.CLI(t, "status").Stdout; !strings.Contains(out, "port refuses clients") {
			return errors.New(out)
		}
		return nil
	})
}

// headers opens watches with large headers until the node refuses them.
func (w *world) headers(t *testing.T) {
	// About 240 of these watches fit if their headers are charged, and 540 if they are not.
	const headerBytes, most = 60 << 10, 400
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(w.ctx, "baggage", strings.Repeat("a", headerBytes)))
	defer cancel()
	watches := pb.NewWatchClient(dial(t, w.ports[0]))
	open := func() error {
		s, err := watches.Watch(ctx)
		if err == nil {
			_ = s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}})
			_, err = s.Recv() // returns the error of Send too
		}
		return err
	}
	var err error
	served := -1
	for ; err == nil && served < most; served++ {
		err = open()
	}
	if status.Code(err) != codes.Unavailable || served < 100 {
		t.Fatalf("after %d watches, got %v; want a retryable refusal after 100 to %d", served, err, most)
	}
	cancel()
	w.Eventually(t, "the headers are released", func() error {
		ctx := metadata.AppendToOutgoingContext(w.ctx, "baggage", strings.Repeat("a", headerBytes))
		_, err := pb.NewKVClient(dial(t, w.ports[0])).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		return err
	})
}
