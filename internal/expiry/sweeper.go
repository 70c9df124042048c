package expiry

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/expiry/sweep"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

const (
	// sweepInterval is the interval between sweeps.
	sweepInterval = 500 * time.Millisecond
	// refreshRounds is the number of sweep intervals between queries for the shards' leaders and
	// for ended leases.
	refreshRounds = 2
)

// Options configures a Sweeper.
type Options struct {
	Router *router.Router // the node's router
	Node   kv.NodeID
	Log    hclog.Logger // nil disables logging
	Screen *Screen      // kept current if it is set
}

// Sweeper deletes the expired keys whose index entries are in shards that its node leads.
type Sweeper struct {
	options Options
	metrics *metrics
	started time.Time
	shards  [kv.ExpiryShards]shard
	leases  sweep.Follower
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Start starts a Sweeper, which runs until Close is called.
func Start(o Options) *Sweeper {
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	s := &Sweeper{options: o, metrics: newMetrics(), started: time.Now()}
	for i := range s.shards {
		x := &s.shards[i]
		x.No = uint8(i)
		x.busy = make(chan struct{}, 1)
		x.log = o.Log
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.running.Go(func() { s.run(ctx) })
	if o.Screen != nil {
		s.running.Go(func() { s.watchTime(ctx) })
	}
	return s
}

// Close stops the sweeper and waits for its goroutines. Call it before closing the router.
func (s *Sweeper) Close() {
	s.stop()
	s.running.Wait()
}

// Sweep sweeps every shard once, whoever leads it, and returns when that is done or ctx is. It is for a
// process that may end before the first periodic sweep. pruned carries each shard's sweep.Pruner.Next to
// the next such process.
func (s *Sweeper) Sweep(ctx context.Context, pruned *[kv.ExpiryShards][]byte) {
	c, index := cluster{s, ctx}, s.index(ctx)
	var sweeps sync.WaitGroup
	for i := 0; index.ID != 0 && i < len(s.shards); i++ {
		x := &s.shards[i]
		sweeps.Go(func() {
			select {
			case x.busy <- struct{}{}:
				x.sweep(ctx, c, index)
				<-x.busy
				x.locate(c, index)
				x.prune(c, index, &pruned[i])
			case <-ctx.Done():
			}
		})
	}
	sweeps.Wait()
}

// run starts sweeps periodically, with at most one goroutine per shard.
func (s *Sweeper) run(ctx context.Context) {
	var index kv.Keyspace
	var led []*shard
	for rounds := 0; ; rounds++ {
		select {
		case <-ctx.Done():
			return
		case <-cadence.Next(sweepInterval):
		}
		if rounds%refreshRounds == 0 {
			led = nil
			index = s.index(ctx)
			if index.ID != 0 {
				led = s.led(index)
			} else {
				for i := range s.shards {
					s.shards[i].swept.Store(0)
				}
			}
			if len(led) > 0 {
				ended := s.leases.Follow(cluster{s, ctx})
				index := index // the goroutines may outlast the next refresh
				for _, x := range led {
					x.addEnded(ended)
					s.running.Go(func() {
						x.locate(cluster{s, ctx}, index)
						x.prune(cluster{s, ctx}, index, &x.pruner.Next)
					})
				}
			}
		}
		for _, x := range led {
			select {
			case x.busy <- struct{}{}:
				index := index // the sweep may start after the next refresh
				s.running.Go(func() {
					defer func() { <-x.busy }()
					x.sweep(ctx, cluster{s, ctx}, index)
				})
			default: // the previous sweep is still running
			}
		}
	}
}

// led returns the shards that this node leads. It marks the other shards, so that all their leases
// are checked if this node becomes their leader.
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

// index returns the expiry index keyspace as currently known to the core. Its ID is 0 if it does
// not exist or the lookup fails.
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
