// Package expiry is a node's part in the expiry of keys outside its event loops. The leaders of the partitions
// delete the keys (docs/design/expiry.md). This package tells them which leases have ended, and reports
// their progress.
package expiry

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/leases"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// pollInterval is how often a node that has keys of leases asks whether some have ended.
const pollInterval = 500 * time.Millisecond

// Service receives the reports of a node's event loops. It is safe for concurrent use.
type Service struct {
	metrics *metrics

	mu       sync.Mutex
	met      []kv.LeaseID // reported, and not passed to the watcher yet
	backlogs [kv.LoopsMax]time.Duration
	index    func() time.Duration // the backlog of the expiry index of cluster version 12; or nil

	polling sync.Mutex // guards watcher
	watcher leases.Watcher
}

// NewService returns a Service, which must get all reports from the node's start on.
func NewService() *Service { return &Service{metrics: newMetrics()} }

// Report takes the fields of a node.ExpiryReport. It does not block.
func (s *Service) Report(loop int, met []kv.LeaseID, delays []time.Duration, backlog time.Duration) {
	s.Deleted(delays)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.met = append(s.met, met...)
	s.backlogs[loop] = backlog
}

// Run calls Poll periodically until ctx is done.
func (s *Service) Run(ctx context.Context, r *router.Router, ended func([]kv.LeaseID)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-cadence.Next(pollInterval):
			s.Poll(ctx, r, ended)
		}
	}
}

// Poll calls ended with the reported leases that have ended since the last call.
func (s *Service) Poll(ctx context.Context, r *router.Router, ended func([]kv.LeaseID)) {
	s.polling.Lock()
	defer s.polling.Unlock()
	for again := true; again && ctx.Err() == nil; {
		s.mu.Lock()
		s.watcher.Watch(s.met)
		s.met = nil
		s.mu.Unlock()
		var all []kv.LeaseID
		all, again = s.watcher.Poll(LeaseClient{Router: r, Context: ctx})
		if len(all) > 0 {
			ended(all)
		}
	}
}

// LeaseClient implements leases.Concurrent on a real cluster. Its calls fail once Context is done.
type LeaseClient struct {
	Router  *router.Router
	Context context.Context
}

var _ leases.Concurrent = LeaseClient{}

// Together implements leases.Concurrent.
func (LeaseClient) Together(n int, f func(int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
}

// Leases implements leases.Cluster.
func (c LeaseClient) Leases() (kv.Keyspace, *kv.Error) {
	return c.Router.Keyspace(c.Context, kv.KeyspaceLeases)
}

// Revisioned implements leases.Cluster.
func (c LeaseClient) Revisioned(space kv.Keyspace, q *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	a, err := c.Router.Revisioned(c.Context, space, q)
	if err != nil {
		if err.Kind == kv.NotFound { // the keyspace was dropped, and may have been recreated
			_ = c.Router.Refresh(c.Context, kv.KeyspaceLeases)
		}
		c.Router.ReportRetry("finding leases that have ended", err)
		return nil, err
	}
	return a.Revisioned, nil
}
