package api

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// turns is a store that answers all who wait at once, as a log does that has written what they ask for.
type turns struct {
	known
	mu   sync.Mutex
	next chan struct{}
}

func (s *turns) Ask(ctx context.Context, _ *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	s.mu.Lock()
	next := s.next
	s.mu.Unlock()
	select {
	case <-next:
	case <-ctx.Done():
	}
	return &s.Response, nil
}

func (s *turns) run(ctx context.Context) {
	for t := time.NewTicker(500 * time.Microsecond); ctx.Err() == nil; <-t.C {
		s.mu.Lock()
		close(s.next)
		s.next = make(chan struct{})
		s.mu.Unlock()
	}
}

// cpu is what this process has used.
func cpu(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkPut is what a put costs with all that lies between a client and the store, the client included.
func BenchmarkPut(b *testing.B) {
	const connections, workers = 8, 64
	s := &turns{known: known{Response: kv.Response{Term: 1, Revisioned: &kv.RevisedAnswer{Revision: 5, Results: make([]kv.Result, 1)}}}, next: make(chan struct{})}
	ctx, cancel := context.WithCancel(b.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	group.Go(func() { s.run(ctx) })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	service := New(Options{Store: s, Keyspace: 9, Cluster: clusterID, Member: memberID})
	port := mux.Open(l, service.Protocols(), mux.Options{})
	service.Serve(port)
	defer port.Close()
	defer service.Close()
	var clients []pb.KVClient
	for range connections {
		c, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			b.Fatal(err)
		}
		defer c.Close()
		clients = append(clients, pb.NewKVClient(c))
	}
	before := cpu(b)
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() {
			q := &pb.PutRequest{Key: []byte("user000000000001"), Value: make([]byte, 100)}
			for n := i; n < b.N; n += workers {
				if _, err := clients[i%connections].Put(ctx, q); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	b.ReportMetric(float64((cpu(b)-before).Nanoseconds())/float64(b.N), "cpu-ns/op")
}
