package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// Every page after the first finds its revision compacted.
func TestRangeOvertakenByCompactions(t *testing.T) {
	m := newModel()
	c := serveKV(t, m)
	for i := range 10 {
		put(t, c, fmt.Sprint(i), "v")
	}
	m.mu.Lock()
	m.pageRows, m.overtake = 3, 1000
	m.mu.Unlock()
	for _, limit := range []int64{7, 10} {
		a, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: limit})
		if err != nil || len(a.Kvs) != int(limit) || a.Count != 10 || a.More != (limit < 10) || a.Header.Revision != 11 {
			t.Errorf("limit %d: %v, %v", limit, a, err)
		}
	}
	if _, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: 11}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("at a named revision: %v", err)
	}
}

func TestTxnDepth(t *testing.T) {
	c, r := serveKV(t, newModel()), &pb.TxnRequest{}
	for depth := 1; depth <= kv.TransactionDepthMax+1; depth++ {
		_, err := c.Txn(t.Context(), r)
		refused := grpcstatus.Code(err) == codes.InvalidArgument && strings.Contains(err.Error(), "nesting depth")
		if depth <= kv.TransactionDepthMax && err != nil || depth > kv.TransactionDepthMax && !refused {
			t.Errorf("depth %d: %v", depth, err)
		}
		r = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
	}
}

// crowdedStore holds the first pages of listings until all have arrived, and counts the samples.
type crowdedStore struct {
	Store
	arrived        sync.WaitGroup
	samples, later atomic.Int32
}

func (s *crowdedStore) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if r := q.Range; r != nil && r.Limit > shortKeysMax {
		if r.Bytes != 0 && r.Uncounted {
			s.later.Add(1)
		} else if r.Bytes != 0 {
			s.samples.Add(1)
		}
		if !r.Uncounted {
			s.arrived.Done()
			s.arrived.Wait()
		}
	}
	return s.Store.Ask(ctx, q)
}

func TestCrowdOfListingsBeginsWithSamples(t *testing.T) {
	const crowd, keys = 10, 9
	m := newModel()
	m.pageRows = 3
	store := &crowdedStore{Store: m}
	store.arrived.Add(crowd)
	c := serveKV(t, store)
	for i := range keys {
		put(t, c, fmt.Sprint(i), "v")
	}
	var listings sync.WaitGroup
	for range crowd {
		listings.Go(func() {
			a, err := c.Range(t.Context(), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: 1000})
			if err != nil || len(a.Kvs) != keys || a.Count != keys || a.More {
				t.Errorf("got %v and the error %v, want all %d keys", a, err, keys)
			}
		})
	}
	listings.Wait()
	if first, later := store.samples.Load(), store.later.Load(); first != crowd-fullFirstPagesMax || later != 0 {
		t.Errorf("%d first and %d later pages were samples, want %d and 0", first, later, crowd-fullFirstPagesMax)
	}
}

// sizingStore records the page size of each range.
type sizingStore struct {
	Store
	sizes []int
}

func (s *sizingStore) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	if q.Range != nil && memory.CallOf(ctx) != nil {
		s.sizes = append(s.sizes, q.Range.Bytes)
	}
	return s.Store.Ask(ctx, q)
}

// A range without a limit or a page size is paced as a scan, which is too slow for a call that holds
// shared memory.
func TestListingThatHoldsMemoryIsNoScan(t *testing.T) {
	m := newModel()
	m.pageRows = 1
	c, store := serveKV(t, m), &sizingStore{Store: m}
	put(t, c, "a", "v")
	put(t, c, "b", "v")
	s := &kvService{server: New(Options{Store: store, Keyspace: 9})}
	defer s.server.Close()
	var call memory.Call
	call.Begin(t.Context(), memory.New(64<<20))
	_, _, err := s.pages(&call, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("c")}, 0, func(*kv.Result) error {
		call.Bulk.Force(1 << 20)
		return nil
	})
	if want := []int{0, kv.ScanPageBytesMax}; err != nil || !slices.Equal(store.sizes, want) {
		t.Errorf("the page sizes are %v, want %v: %v", store.sizes, want, err)
	}
}
