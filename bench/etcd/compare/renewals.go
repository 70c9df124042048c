package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/load"
)

// Parameters of the background lease renewals.
const (
	leaseTTL     = 60 // seconds
	leaseWorkers = 128
	renewEvery   = 10 * time.Millisecond
)

// renewals renews each lease once per second, as the nodes of a large cluster do. It uses one
// keep-alive stream per connection.
type renewals struct {
	clients []*clientv3.Client
	leases  []clientv3.LeaseID
	cancel  context.CancelFunc
	group   sync.WaitGroup
	began   time.Time
	done    atomic.Int64
	failed  atomic.Int64
}

// startRenewals grants the given number of leases and starts renewing them. It returns nil if that
// number is 0.
func startRenewals(ctx context.Context, t load.Target, leases int) (*renewals, error) {
	if leases == 0 {
		return nil, nil
	}
	r := &renewals{clients: t.(*etcdPool).clients, leases: make([]clientv3.LeaseID, leases)}
	if err := r.each(ctx, func(c *clientv3.Client, i int) error {
		l, err := c.Grant(ctx, leaseTTL)
		if err == nil {
			r.leases[i] = l.ID
		}
		return err
	}); err != nil {
		return nil, fmt.Errorf("granting %d leases: %w", leases, err)
	}
	ctx, r.cancel = context.WithCancel(ctx)
	r.began = time.Now()
	for i, c := range r.clients {
		stream, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
		if err != nil {
			r.cancel()
			r.group.Wait()
			return nil, err
		}
		r.group.Go(func() { r.send(ctx, stream, i) })
		r.group.Go(func() { r.receive(stream) })
	}
	return r, nil
}

// each calls do for every lease, in parallel, and stops at the first error.
func (r *renewals) each(ctx context.Context, do func(c *clientv3.Client, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var all sync.WaitGroup
	for range leaseWorkers {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(r.leases) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := do(r.clients[i%len(r.clients)], i); err != nil {
					cancel(err)
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// send sends the renewals of one connection as they become due.
func (r *renewals) send(ctx context.Context, stream pb.Lease_LeaseKeepAliveClient, first int) {
	var own []clientv3.LeaseID
	for i := first; i < len(r.leases); i += len(r.clients) {
		own = append(own, r.leases[i])
	}
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	for sent := 0; ctx.Err() == nil; {
		for due := int(time.Since(r.began).Seconds() * float64(len(own))); sent < due; sent++ {
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(own[sent%len(own)])}) != nil {
				return // receive handles the stream's error
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func (r *renewals) receive(stream pb.Lease_LeaseKeepAliveClient) {
	for {
		a, err := stream.Recv()
		switch {
		case stream.Context().Err() != nil:
			return
		case err != nil:
			r.failed.Add(1)
			return
		case a.TTL <= 0:
			r.failed.Add(1)
		default:
			r.done.Add(1)
		}
	}
}

// stop ends the renewals, revokes the leases, and returns the renewals per second.
func (r *renewals) stop(ctx context.Context) (float64, error) {
	if r == nil {
		return 0, nil
	}
	elapsed := time.Since(r.began)
	r.cancel()
	r.group.Wait()
	rate := float64(r.done.Load()) / elapsed.Seconds()
	err := r.each(ctx, func(c *clientv3.Client, i int) error {
		_, err := c.Revoke(ctx, r.leases[i])
		return err
	})
	switch failed := r.failed.Load(); {
	case err != nil:
		return rate, fmt.Errorf("revoking leases: %w", err)
	case failed > 0:
		return rate, fmt.Errorf("%d renewals or their streams have failed", failed)
	}
	return rate, nil
}
