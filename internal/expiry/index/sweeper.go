package index

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/expiry"
	"github.com/kvd-db/kvd/internal/expiry/index/sweep"
	"github.com/kvd-db/kvd/internal/expiry/leases"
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
	Router  *router.Router // the node's router
	Node    kv.NodeID
	Log     hclog.Logger    // nil disables logging
	Service *expiry.Service // counts the deletions
}

// Sweeper deletes the expired keys whose index entries are in shards that its node leads.
type Sweeper struct {
	options Options
	started time.Time
	shards  [kv.ExpiryShards]shard
	leases  leases.Follower
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Start starts a Sweeper, which runs until Close is called.
func Start(o Options) *Sweeper {
	if o.Log == nil {
		o.Log = hclog.NewNullLogger()
	}
	s := &Sweeper{options: o, started: time.Now()}
	for i := range s.shards {
		x := &s.shards[i]
		x.No = uint8(i)
		x.busy = make(chan struct{}, 1)
		x.log = o.Log
	}
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.running.Go(func() { s.run(ctx) })
	o.Service.AddBacklog(s.backlog)
	return s
}

// Close stops the sweeper and waits for its goroutines. Call it before closing the router.
func (s *Sweeper) Close() {
	s.stop()
	s.running.Wait()
}

// Progress is what a process that may end early passes to the next one.
type Progress struct {
	Pruned [kv.ExpiryShards][]byte // each shard's sweep.Pruner.Next
	// Converted is where the conversion continues, in the index with the ID Converting.
	Converted  [kv.ExpiryShards][]byte
	Converting kv.KeyspaceID
}

// Sweep sweeps every shard once, whoever leads it, or converts the index. It returns when that is done or
// ctx is. It is for a process that may end before the first periodic sweep.
func (s *Sweeper) Sweep(ctx context.Context, progress *Progress) {
	c, index := cluster{s, ctx}, s.index(ctx)
	if index.ID != 0 && s.upgraded() {
		s.convert(ctx, index, progress)
		return
	}
	pruned := &progress.Pruned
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

func (s *Sweeper) upgraded() bool { return s.options.Router.ClusterVersion() >= kv.VersionSafeDefaults }

// convert converts the index, and retries until it is gone or ctx is done.
func (s *Sweeper) convert(ctx context.Context, index kv.Keyspace, p *Progress) {
	if p.Converting != index.ID {
		*p = Progress{Converting: index.ID}
	}
	r, log := s.options.Router, s.options.Log
	// No key expires until it is converted, so a conversion that does not end is a backlog.
	s.shards[0].swept.Store(uint64(r.Present()))
	defer s.shards[0].swept.Store(0)
	log.Info("storing the TTLs of the keyspace " + kv.KeyspaceExpiry + " with their keys")
	for failures := 0; r.LifetimesFrom("") == 0 && r.Wait(ctx, r.Jitter(failures)); failures++ {
		err := sweep.Convert(cluster{s, ctx}, index, &p.Converted)
		if err == nil || err.Kind == kv.NotFound && s.index(ctx).ID == 0 {
			log.Info("all TTLs are now stored with their keys")
			return
		}
		if failures >= quietFailures && ctx.Err() == nil {
			log.Warn("cannot store TTLs with their keys; will retry", "error", err.Message)
		}
	}
}

// quietFailures is the number of failed attempts at a conversion that are normal while its partitions close.
const quietFailures = 20

func (s *Sweeper) backlog() (longest time.Duration) {
	now := s.options.Router.Present()
	for i := range s.shards {
		if swept := kv.Timestamp(s.shards[i].swept.Load()); swept != 0 {
			longest = max(longest, now.Sub(swept))
		}
	}
	return longest
}

// run starts sweeps periodically, with at most one goroutine per shard. At cluster version 13, the leader of
// the first shard converts the index instead. run returns when it is gone.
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
			if index.ID != 0 && !s.upgraded() {
				led = s.led(index)
			} else {
				for i := range s.shards {
					s.shards[i].swept.Store(0)
				}
			}
			if s.upgraded() && s.finish(ctx, index) {
				return
			}
			if len(led) > 0 {
				ended := sweep.Follow(&s.leases, cluster{s, ctx})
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

// finish converts the index if that is this node's task. It reports whether the cluster no longer has one.
func (s *Sweeper) finish(ctx context.Context, index kv.Keyspace) bool {
	r := s.options.Router
	if _, leader := r.Lookup(index.Span().Start); index.ID != 0 && leader == s.options.Node {
		s.convert(ctx, index, &Progress{})
	}
	return r.LifetimesFrom("") != 0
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
	if err != nil || !index.Own() {
		s.options.Router.ReportRetry("finding the index of expiring keys", err)
		return kv.Keyspace{}
	}
	return index
}
