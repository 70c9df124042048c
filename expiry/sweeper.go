package expiry

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/expiry/sweep"
	"github.com/kvd-db/kvd/kv"
)

const (
	// roundEvery is the time from one look at what is due to the next.
	sweepInterval = 500 * time.Millisecond
	// askEvery is after how many rounds the cluster is asked again who leads what of the index, and which leases have ended.
	refreshRounds = 2
)

// Options of a Sweeper.
type Options struct {
	Router *router.Router // of the node
	Node   kv.NodeID
	Log    hclog.Logger // nil: none
}

// Sweeper removes the keys whose entries lie in shards that its node leads.
type Sweeper struct {
	options Options
	metrics *metrics
	started time.Time
	shards  [kv.ExpiryShards]shard
	leases  sweep.Follower
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Start begins to sweep, until Close.
func Start(o Options) *Sweeper {
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	s := &Sweeper{options: o, metrics: newMetrics(), started: time.Now()}
	for i := range s.shards {
		x := &s.shards[i]
		x.No, x.busy, x.log = uint8(i), make(chan struct{}, 1), o.Log
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.running.Go(func() { s.run(ctx) })
	return s
}

// Close ends the sweeping. The router must still be open.
func (s *Sweeper) Close() {
	s.stop()
	s.running.Wait()
}

// run begins the sweeps. Each shard has one goroutine at most.
func (s *Sweeper) run(ctx context.Context) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	var index kv.Keyspace
	var led []*shard
	for rounds := 0; ; rounds++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if rounds%refreshRounds == 0 {
			led = nil
			if index = s.index(ctx); index.ID != 0 {
				led = s.led(index)
			}
			if len(led) > 0 {
				ended := s.leases.Follow(cluster{s, ctx})
				for _, x := range led {
					x.addEnded(ended)
				}
			}
		}
		for _, x := range led {
			select {
			case x.busy <- struct{}{}:
				s.running.Go(func() {
					defer func() { <-x.busy }()
					x.sweep(ctx, cluster{s, ctx}, index)
				})
			default: // it is still being swept
			}
		}
	}
}

// led are the shards that this node leads. The others will be looked at as a whole when it does.
func (s *Sweeper) led(index kv.Keyspace) (all []*shard) {
	for i := range s.shards {
		x := &s.shards[i]
		if _, leader := s.options.Router.Lookup(index.FullKey(kv.ExpiryDue(x.No, 0))); leader == s.options.Node {
			all = append(all, x)
		} else {
			x.forget()
		}
	}
	return all
}

// index is the index as the core has it now; without ID if there is none, or nobody can say.
func (s *Sweeper) index(ctx context.Context) kv.Keyspace {
	var index kv.Keyspace
	err := s.options.Router.Refresh(ctx, kv.KeyspaceExpiry)
	if err == nil {
		index, err = s.options.Router.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry)
	}
	if err != nil {
		s.options.Router.ReportRetry("finding the index of expiring keys", err)
		return kv.Keyspace{}
	}
	return index
}
