package server

import (
	"context"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/kv"
)

const (
	// trackIntervalMin is the shortest interval at which a node fetches the cluster's status and
	// map.
	trackIntervalMin = 2 * time.Second
	// trackPerPartition lengthens the interval in large clusters, so that the core's leader lists
	// at most 1,000 partitions per second for all nodes together.
	trackPerPartition = time.Millisecond
	// trackIntervalFirst is the interval until the first fetch has succeeded.
	trackIntervalFirst = 250 * time.Millisecond
)

// trackCluster periodically passes the cluster's status and map to the backend, until stop is
// called.
func (s *Server) trackCluster() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		for pause := trackIntervalFirst; s.router.Wait(ctx, pause); {
			if status, t := s.fetchCluster(ctx); t != nil {
				s.backend.Remember(status, t)
				pause = max(cadence.Until(trackIntervalMin),
					trackPerPartition*time.Duration(len(t.Partitions)*len(t.Nodes)))
			}
		}
	})
	return func() {
		cancel()
		group.Wait()
	}
}

// fetchCluster queries the core's leader once. Both results are nil if that fails.
func (s *Server) fetchCluster(ctx context.Context) (*kv.Status, *kv.Topology) {
	ctx, cancel := context.WithTimeout(ctx, kv.RequestTimeoutDefault)
	defer cancel()
	var topology *kv.AdminResponse
	status, err := s.admin(ctx, &kv.AdminRequest{Status: &kv.StatusQuery{}})
	if err == nil {
		topology, err = s.admin(ctx, &kv.AdminRequest{Topology: &kv.TopologyQuery{}})
	}
	if err != nil {
		s.router.ReportRetry("recording the cluster's state for outages", kv.AsError(err))
		return nil, nil
	}
	return status.Status, topology.Topology
}
