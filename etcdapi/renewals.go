package etcdapi

import (
	"context"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/kv"
)

// renewals brings the renewals of all streams to the store, many at once: a client sends one message for each lease.
//
// The first one goes at once. Those that come until it is answered, and for a moment after that, go together. What is not answered soon is
// asked again, with those that have come since: the leader may be one no more, and leases do not wait.
type renewals struct {
	server *Server
	stop   context.Context

	mu      sync.Mutex
	waiting []renewal
	running bool
}

const (
	// renewalPause is how long renewals gather.
	renewalPause = 5 * time.Millisecond
	// renewalTry is how long one question for them may take. It doubles with each renewalTries in a row that were too short.
	renewalTimeout      = 500 * time.Millisecond
	timeoutsPerDoubling = 4
)

// renewal is one lease that a client wants to keep.
type renewal struct {
	id     kv.LeaseID
	stream *leaseStream
	until  time.Time // after that the client hears that it failed
}

// renewed is what became of it.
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

// run brings renewals to the store until there are none.
func (r *renewals) run() {
	for late := 0; ; {
		all := r.take()
		if len(all) == 0 {
			return
		}
		if r.renewBatch(all, renewalTimeout<<min(late/timeoutsPerDoubling, 4)) {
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

// take is those that wait, as many as one request may have.
func (r *renewals) take() []renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(r.waiting), kv.CommitKeysMax)
	all := r.waiting[:n]
	if r.waiting = r.waiting[n:]; n == 0 {
		r.waiting, r.running = nil, false
	}
	return all
}

// bring renews leases, and tells their streams. They have room for that. False: there was no answer in time, and those that can wait do so.
func (r *renewals) renewBatch(all []renewal, timeout time.Duration) bool {
	ids := make([]kv.LeaseID, len(all))
	for i := range all {
		ids[i] = all[i].id
	}
	ctx, cancel := context.WithTimeout(r.stop, timeout)
	defer cancel()
	a, err := r.server.ask(ctx, &kv.Revised{Lease: &kv.LeaseRequest{Renew: ids}})
	switch {
	case err == nil && len(a.Revised.Leases) != len(ids):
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
		l := &a.Revised.Leases[i]
		x.stream.answers <- renewed{message: &pb.LeaseKeepAliveResponse{Header: r.server.header(a), ID: int64(x.id), TTL: seconds(l.TTL)}}
	}
	return true
}

func (r *renewals) fail(all []renewal, err error) {
	for _, x := range all {
		x.stream.answers <- renewed{err: err}
	}
}

// again puts renewals back, before those that have come since, and returns those that have waited too long.
func (r *renewals) again(all []renewal) (late []renewal) {
	var left []renewal
	for _, x := range all {
		switch {
		case x.stream.grpc.Context().Err() != nil: // nobody waits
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
