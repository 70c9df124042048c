package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/expiry/index/sweep"
	leasewatch "github.com/kvd-db/kvd/internal/expiry/leases"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// The sweeper's intervals, as in packages expiry and index.
const (
	sweepEvery = 500 * ms
	askEvery   = 2
)

// firstSweeper plus a node's ID is the client ID of its sweeper.
const firstSweeper = 3000

// sweeper stands in for packages expiry and index. Its decisions come from the production code in
// packages leases and sweep.
type sweeper struct {
	p      *process
	c      *client
	leases leasewatch.Follower
	shards [kv.ExpiryShards]sweptShard
}

type sweptShard struct {
	sweep.Shard
	pruner sweep.Pruner
	busy   bool
	ended  sweep.Ended // leases that have ended since the last sweep began
}

// startExpiry starts the watcher of a process's leases, and its sweeper if there is an index.
func (p *process) startExpiry() {
	if !p.w.cfg.Expiring || p.w.spaces.ranges.ID == 0 {
		return
	}
	x := &sweeper{p: p, c: newClient(p.w, firstSweeper+int(p.m.id), p.w.rng.Uint64())}
	x.c.inside = p
	p.run(x.watchLeases)
	if !p.w.cfg.Indexed {
		return
	}
	for i := range x.shards {
		x.shards[i].No = uint8(i)
	}
	p.run(x.run)
	if p.w.cfg.Locators {
		p.run(x.updateLocators)
		p.run(x.findLifetimes)
		p.run(x.prune)
	}
}

// watchLeases tells the event loops which of their leases have ended, like expiry.Service.
func (x *sweeper) watchLeases(t *script) {
	for p := x.p; t.sleep(sweepEvery) && !p.w.phase.swept; {
		for again := true; again; {
			p.leases.Watch(p.leasesMet)
			p.leasesMet = nil
			var ended []kv.LeaseID
			ended, again = p.leases.Poll(sweeps{x, t})
			if len(ended) > 0 && !p.dead {
				p.every(fromAnywhere, func(n *node.Node, now kv.Instant) { n.LeasesEnded(now, ended) })
			}
		}
	}
}

// run begins a sweep of each shard that the node leads, every half second, until the cluster is upgraded.
func (x *sweeper) run(t *script) {
	var led []*sweptShard
	for rounds := 0; t.sleep(sweepEvery) && !x.p.w.phase.swept; rounds++ {
		if x.p.upgraded() {
			x.convert(t)
			return
		}
		if rounds%askEvery == 0 {
			if !x.refresh(t) {
				return
			}
			led = x.led()
			if len(led) > 0 {
				ended := sweep.Follow(&x.leases, sweeps{x, t})
				for _, s := range led {
					s.ended.Merge(ended)
				}
			}
		}
		for _, s := range led {
			if !s.busy {
				s.busy = true
				// The new script is started from the wait, so that it does not run inside this one.
				if !t.wait(func(answered func()) {
					x.p.run(func(t *script) { x.sweep(t, s) })
					answered()
				}) {
					return
				}
			}
		}
	}
}

// refresh fetches the leaders of the shards, and reports whether the process still runs. A random
// node rarely knows them in a larger cluster, so scenarios with routes ask the core, as a router does.
func (x *sweeper) refresh(t *script) bool {
	if x.p.w.cfg.Routes {
		_, err := sweeps{x, t}.Keyspaces()
		return err == nil
	}
	return t.wait(func(answered func()) { x.c.refresh(kv.KeyspaceExpiry, 0, func(*kv.Error) { answered() }) })
}

func (x *sweeper) sweep(t *script, s *sweptShard) {
	ended := s.ended
	s.ended = sweep.Ended{}
	if err := s.Sweep(sweeps{x, t}, x.p.w.spaces.expiry, ended); err != nil {
		x.p.w.hist.counts["sweep "+err.Kind.String()]++
	}
	s.busy = false
}

// prune keeps pruning the shards that the node may lead.
func (x *sweeper) prune(t *script) {
	for w := x.p.w; t.sleep(w.upTo(s)) && !w.phase.swept; {
		for _, shard := range x.led() {
			if shard.pruner.Prune(early{sweeps{x, t}}, w.spaces.expiry, shard.No, 100) == nil {
				w.hist.counts["shards pruned"]++
			}
		}
	}
}

// early hides the present from a pruner, which would leave the simulator's short TTLs to the sweep.
type early struct{ sweeps }

// Times implements sweep.Cluster.
func (x early) Times() sweep.Times { return sweep.Times{Clock: x.sweeps.Times().Clock} }

// led returns the shards that the node leads. It occasionally adds other shards, because two nodes
// may both believe that they lead.
func (x *sweeper) led() (all []*sweptShard) {
	for i := range x.shards {
		s := &x.shards[i]
		p, ok := x.c.s.Map.Find(x.p.w.spaces.expiry.FullKey(kv.ExpiryDue(s.No, 0)), false)
		if ok && p.Leader == x.p.m.id || x.p.w.rng.IntN(20) == 0 && !x.p.w.phase.calm {
			all = append(all, s)
		} else {
			s.ended.Forget()
		}
	}
	return all
}

// sweeps gives a sweep access to the simulated cluster.
type sweeps struct {
	*sweeper
	*script
}

// Times implements sweep.Cluster.
func (x sweeps) Times() sweep.Times {
	m := x.sweeper.p.m
	return sweep.Times{Clock: m.clock.now(), Observed: x.c.s.Observed(), Present: x.c.present(m.clock.rate)}
}

// ClusterTime implements sweep.Cluster.
func (x sweeps) ClusterTime() (t *kv.ClusterTime, err *kv.Error) {
	err = errEnded()
	x.wait(func(answered func()) {
		x.sweeper.p.w.askTime(func(told *kv.ClusterTime) {
			t, err = told, nil
			answered()
		})
	})
	return t, err
}

// Scan implements sweep.Cluster.
func (x sweeps) Scan(keys kv.Span, limit int) (rows []kv.Row, err *kv.Error) {
	if keys.IsEmpty() {
		return nil, nil
	}
	err = errEnded()
	x.wait(func(answered func()) {
		x.c.scan(keys, readOpts{alone: true, limit: limit}, func(o *check.Op) {
			err = nil
			if o.Result != check.Done {
				err = kv.Errorf(kv.Unavailable, "the index cannot be read")
			} else {
				for _, r := range o.Scanned[0].Rows {
					rows = append(rows, kv.Row{Key: kv.Key(r.Key), Value: []byte(r.Value), Version: r.Version})
				}
			}
			answered()
		})
	})
	return rows, err
}

// Commit implements sweep.Cluster. It sometimes times out almost immediately.
func (x sweeps) Commit(all [][]kv.Write, within time.Duration) []*kv.Error {
	errs := make([]*kv.Error, len(all))
	for i := range errs {
		errs[i] = errEnded()
	}
	patience := max(ns(within), ms)
	if w := x.sweeper.p.w; !w.phase.calm && w.rng.IntN(5) == 0 {
		patience = w.upTo(2 * ms)
	}
	x.wait(func(answered func()) {
		left := len(all)
		for i, writes := range all {
			told := func(err *kv.Error) { errs[i] = err }
			x.c.commit(change{writes: writes, timeout: patience, forget: true, heard: told}, func(*check.Op) {
				left--
				if left == 0 {
					answered()
				}
			})
		}
	})
	return errs
}

// Versions implements sweep.Cluster.
func (x sweeps) Versions(keys []kv.Key) ([]kv.Timestamp, *kv.Error) {
	all := make([]kv.Timestamp, len(keys))
	for i, k := range keys {
		r, err := x.ask(k, kv.Request{Scan: &kv.Scan{Span: kv.Span{Start: k, End: k.Next()}, KeysOnly: true, Keys: 1}})
		if err != nil {
			return nil, err
		}
		if len(r.Rows) > 0 {
			all[i] = r.Rows[0].Version
		}
	}
	return all, nil
}

// Partition implements sweep.Cluster.
func (x sweeps) Partition(k kv.Key) kv.PartitionID {
	if p, ok := x.c.s.Map.Find(k, false); ok {
		return p.Descriptor.Partition
	}
	return 0
}

// Keyspaces implements sweep.Cluster.
func (x sweeps) Keyspaces() (all []kv.Keyspace, err *kv.Error) {
	err = errEnded()
	x.wait(func(answered func()) {
		q := x.c.s.Map.Ask("")
		x.sweeper.p.w.admin(&kv.AdminRequest{Topology: &q.TopologyQuery},
			func(a answer) bool { return a.err == nil }, func(a answer) {
				x.c.s.LearnAnswer(q, a.admin.Topology)
				all, err = a.admin.Topology.Keyspaces, nil
				answered()
			})
	})
	return all, err
}

// Leases implements sweep.Cluster.
func (x sweeps) Leases() (kv.Keyspace, *kv.Error) {
	return x.sweeper.p.w.spaces.revisioned[0].Keyspace, nil
}

// Revisioned implements sweep.Cluster.
func (x sweeps) Revisioned(_ kv.Keyspace, q *kv.RevisionedRequest) (a *kv.RevisedAnswer, err *kv.Error) {
	err = errEnded()
	x.wait(func(answered func()) {
		x.c.revise(x.sweeper.p.w.spaces.revisioned[0], q, asking{}, func(o *revisioned.Op) {
			a, err = o.Answer, nil
			if a == nil {
				err = kv.Errorf(o.Refused, "refused")
			}
			answered()
		})
	})
	return a, err
}

// Removed implements sweep.Cluster.
func (x sweeps) Removed(entries []kv.Expiry, _ kv.Timestamp) {
	x.sweeper.p.w.hist.counts["expired keys removed"] += len(entries)
}

// Unreadable implements sweep.Cluster.
func (x sweeps) Unreadable([]byte, *kv.Error) {
	x.sweeper.p.w.hist.counts["entries unreadable"]++
}
