package api

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// renewals batches the lease renewals of all streams, because clients send one message per lease.
//
// The first renewal is sent immediately. Renewals that arrive while it is in flight, or shortly
// afterward, form the next batch. A batch that gets no prompt response is retried together with the
// newer renewals, because the leader may have changed and the leases keep counting down.
type renewals struct {
	server *Server
	stop   context.Context

	mu      sync.Mutex
	waiting []renewal
	running bool
}

const (
	// renewalPause is the time for which renewals accumulate between batches.
	renewalPause = 5 * time.Millisecond
	// renewalTimeout is the initial timeout of a batch. It doubles after every timeoutsPerDoubling
	// consecutive timeouts.
	renewalTimeout      = 500 * time.Millisecond
	timeoutsPerDoubling = 4
)

// renewal is a client's request to renew one lease.
type renewal struct {
	id     kv.LeaseID
	stream *leaseStream
	until  time.Time // deadline, after which the client gets an error
}

// renewed is the result of a renewal.
type renewed struct {
	message *pb.LeaseKeepAliveResponse
	err     error
}

func (r *renewals) add(x renewal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = append(r.waiting, x)
	if !r.running {
		r.running = true
		r.server.group.Go(r.run)
	}
}

// run sends batches to the store until no renewals are waiting.
func (r *renewals) run() {
	for late := 0; ; {
		all := r.take()
		if len(all) == 0 {
			return
		}
		done := r.renewBatch(all, renewalTimeout<<min(late/timeoutsPerDoubling, 4))
		if done {
			late = 0
		} else {
			late++
		}
		select {
		case <-time.After(renewalPause):
		case <-r.stop.Done():
		}
	}
}

// take removes and returns as many waiting renewals as fit into one request.
func (r *renewals) take() []renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(r.waiting), kv.CommitKeysMax)
	all := r.waiting[:n]
	r.waiting = r.waiting[n:]
	if n == 0 {
		r.waiting = nil
		r.running = false
	}
	return all
}

// renewBatch renews leases, and passes the results to their streams, whose buffers always have
// space for them. If the request times out, it requeues the renewals whose deadline has not passed,
// and returns false.
func (r *renewals) renewBatch(all []renewal, timeout time.Duration) bool {
	ids := make([]kv.LeaseID, len(all))
	for i := range all {
		ids[i] = all[i].id
	}
	// The round trips are the request, a timestamp and a commit.
	ctx, cancel := context.WithTimeout(r.stop, timeout+r.server.options.roundTrips(3))
	defer cancel()
	a, err := r.server.ask(ctx, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: ids}})
	switch {
	case err == nil && len(a.Revisioned.Leases) != len(ids):
		err = status(errIncompleteResponse)
	case err != nil && ctx.Err() != nil && r.stop.Err() == nil:
		r.fail(r.again(all), rpctypes.ErrGRPCNoLeader)
		return false
	}
	if err != nil {
		r.fail(all, err)
		return true
	}
	for i, x := range all {
		l := &a.Revisioned.Leases[i]
		x.stream.answers <- renewed{message: &pb.LeaseKeepAliveResponse{
			Header: r.server.header(a),
			ID:     int64(x.id),
			TTL:    seconds(l.TTL),
		}}
	}
	return true
}

func (r *renewals) fail(all []renewal, err error) {
	for _, x := range all {
		x.stream.answers <- renewed{err: err}
	}
}

// again requeues renewals ahead of newer ones, and returns those whose deadline has passed.
func (r *renewals) again(all []renewal) (late []renewal) {
	var left []renewal
	for _, x := range all {
		switch {
		case x.stream.grpc.Context().Err() != nil: // the stream has ended
		case time.Now().After(x.until):
			late = append(late, x)
		default:
			left = append(left, x)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = append(left, r.waiting...)
	return late
}
