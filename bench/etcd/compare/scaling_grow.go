package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// The phases of the part "grow", in seconds.
const (
	growBefore = 60  // on three nodes
	growWithin = 300 // from the join to the measurement
	growQuiet  = 75  // without a replica move or a split, to count as settled; outlasts a leader's cooldown
	growSteady = 300 // in which the moves of a settled cluster are counted
	growAfter  = 15  // on three nodes again
	growWindow = 120 // of the comparison; spans several of the engine's flushes, which slow a node for seconds
	shrinkMax  = 600 // a cluster that needs longer is stuck
	growRanges = 10  // the first has all the load
)

// growResult describes a cluster that grows and shrinks under load. Times are indexes of Commits.
type growResult struct {
	Commits, Control      perSecond
	Joined, Leaving, Left int
	Failures              int64
	Events                []growEvent
}

type growEvent struct {
	At         int
	Kind, Text string
}

func (e growEvent) copies() bool { return e.Kind == "move-replica" || e.Kind == "add-replica" }

// perSecond holds the number of commits in each second.
type perSecond []float64

// rate returns the mean throughput in the seconds that precede end.
func (p perSecond) rate(end, seconds int) (mean float64) {
	for _, n := range p[end-seconds : end] {
		mean += n / float64(seconds)
	}
	return mean
}

func (r *growResult) before() float64 { return r.Commits.rate(r.Joined, growBefore/2) }
func (r *growResult) after() float64  { return r.Commits.rate(r.Joined+growWithin, growWindow) }
func (r *growResult) beside() float64 { return r.Control.rate(r.Joined+growWithin, growWindow) }

// settled returns the start of the first quiet period after the join. A cluster that has none within
// growWithin counts as settled then, so that its further moves count against it.
func (r *growResult) settled() int {
	last := r.Joined
	for _, e := range r.Events {
		if (e.copies() || e.Kind == "split") && e.At > last && e.At <= last+growQuiet {
			last = e.At
		}
	}
	return min(last, r.Joined+growWithin)
}

func (r *growResult) steadyMoves() (moves float64) {
	settled := r.settled()
	for _, e := range r.Events {
		if e.copies() && e.At > settled && e.At <= settled+growSteady {
			moves++
		}
	}
	return moves
}

// skewedCluster is a cluster with all of its load on the first tenth of a range keyspace.
type skewedCluster struct {
	limited
	load    entrant
	commits [growBefore + growWithin + growSteady + 2*shrinkMax]atomic.Int64 // by second
}

func (c *skewedCluster) prepare(ctx context.Context) error {
	const accounts = growRanges * scalingKeys
	err := c.side.(*kvdSide).client.Admin().CreateKeyspace(ctx, scalingSpace, client.ByRange(evenSplits(growRanges*c.settings.hot, accounts)...))
	if err == nil {
		c.load, err = disjointTransfers(ctx, c.target(scalingSpace), accounts, c.settings.workers)
	}
	return err
}

// growRun is the part "grow" or "shrink" in progress.
type growRun struct {
	growResult
	// The control keeps three nodes under the same load. The speed of a shared CPU changes too much
	// to compare the grown cluster with its own past.
	cluster, control skewedCluster
	kvd              *kvdSide // of cluster
	out              io.Writer
	began            time.Time
	seen             uint64 // number of the last event
	failures         atomic.Int64
}

// measureSkewed loads a cluster of three or nine nodes and its control, and runs the phases.
func measureSkewed(ctx context.Context, s settings, out io.Writer, size int, phases func(*growRun, context.Context) error) (_ *growResult, err error) {
	g := &growRun{out: out}
	both := []*skewedCluster{&g.cluster, &g.control}
	for _, c := range both {
		if c.limited, err = startLimited(ctx, s, "kvd", nodes); err != nil {
			return nil, err
		}
		defer c.close()
	}
	if g.kvd = g.cluster.side.(*kvdSide); size > nodes {
		if err := g.join(ctx); err != nil {
			return nil, err
		}
		pause(ctx, idleWindow) // new partitions are placed only on nodes that have reported
	}
	if err := inParallel(ctx, len(both), len(both), func(ctx context.Context, i int) error { return both[i].unlimited(ctx, both[i].prepare) }); err != nil {
		return nil, err
	}
	g.began = time.Now()
	running, stop := context.WithCancelCause(ctx)
	var workers sync.WaitGroup
	for _, c := range both {
		for n := range c.load.workers {
			workers.Go(func() {
				for next := c.load.worker(0, n); running.Err() == nil; {
					if err := g.transfer(ctx, c, next); kv.KindOf(err) == kv.Corruption {
						stop(err)
					}
				}
			})
		}
	}
	err = phases(g, running)
	stop(nil)
	if workers.Wait(); err != nil {
		return nil, err
	}
	g.Failures = g.failures.Load()
	for _, c := range both {
		err = errors.Join(err, c.unlimited(ctx, c.load.check))
	}
	return &g.growResult, errors.Join(err, g.control.processes().checkAlive())
}

func (g *growRun) now() int { return int(time.Since(g.began) / time.Second) }

// transfer runs and counts one transaction, which fails if it takes longer than drainMax.
func (g *growRun) transfer(ctx context.Context, c *skewedCluster, next transaction) error {
	bounded, cancel := context.WithTimeout(ctx, drainMax)
	defer cancel()
	_, err := next(bounded)
	if err == nil {
		c.commits[min(g.now(), len(c.commits)-1)].Add(1)
		return nil
	}
	if ctx.Err() == nil && g.failures.Add(1) == 1 {
		fmt.Fprintf(g.out, "  %d s: the first failure: %v\n", g.now(), err)
	}
	pause(ctx, pollInterval)
	return err
}

func (g *growRun) phases(ctx context.Context) error {
	if err := g.until(ctx, func(now int) bool { return now >= growBefore }); err != nil {
		return err
	}
	g.Joined = len(g.Commits)
	if err := g.join(ctx); err != nil {
		return err
	}
	if err := g.until(ctx, func(now int) bool { return now >= g.settled()+growSteady }); err != nil {
		return err
	}
	return g.leave(ctx)
}

// leave records the removal of the additional nodes, and the seconds after it.
func (g *growRun) leave(ctx context.Context) error {
	if err := g.kvd.cluster.checkAlive(); err != nil {
		return err
	}
	g.Leaving = len(g.Commits)
	if err := g.shrink(ctx); err != nil {
		g.printState(ctx)
		return fmt.Errorf("removing the added nodes: %w", err)
	}
	g.Left = len(g.Commits)
	return g.until(ctx, func(now int) bool { return now >= g.Left+growAfter })
}

// until records the throughput and the cluster's events until done returns true.
func (g *growRun) until(ctx context.Context, done func(now int) bool) error {
	for !done(len(g.Commits)) && ctx.Err() == nil {
		pause(ctx, time.Second)
		events, err := g.kvd.client.Admin().Events(ctx, kv.EventsQuery{After: g.seen})
		if err != nil && ctx.Err() == nil {
			return err
		}
		for _, e := range events {
			text := fmt.Sprintf("partition %d: %s", e.Partition, e.Text)
			if g.seen, g.Events = e.Seq, append(g.Events, growEvent{g.now(), e.Kind, text}); g.cluster.settings.keep {
				fmt.Fprintf(g.out, "    %d s: %s, %s\n", g.now(), e.Kind, text)
			}
		}
		for i := len(g.Commits); i < min(g.now(), len(g.cluster.commits)); i++ {
			g.Commits = append(g.Commits, float64(g.cluster.commits[i].Load()))
			g.Control = append(g.Control, float64(g.control.commits[i].Load()))
			if i%10 == 9 {
				fmt.Fprintf(g.out, "  %d s: %.0f transfers per second, and %.0f in the control\n", i+1, g.Commits.rate(i+1, 10), g.Control.rate(i+1, 10))
			}
		}
	}
	return context.Cause(ctx)
}

// join starts the additional nodes.
func (g *growRun) join(ctx context.Context) error {
	s := g.cluster.settings
	var added cluster
	for i := nodes; i < scalingNodes; i++ {
		name := fmt.Sprint("kvd", i+1)
		added.processes = append(added.processes, &process{name: name, path: s.kvd, logPath: filepath.Join(s.dir, name+".log")})
	}
	addresses, err := s.network.addresses(len(added.processes))
	if err != nil {
		return err
	}
	for i, p := range added.processes {
		s.configureStart(p, i, addresses, "")
		p.args[slices.Index(p.args, "--join")+1] = g.kvd.members[0].Address
	}
	g.kvd.cluster.processes = append(g.kvd.cluster.processes, added.processes...)
	if err = s.confine(added.processes); err == nil {
		_, err = added.start(ctx)
	}
	return err
}

// shrink decommissions all additional nodes at once, and waits until they have exited.
func (g *growRun) shrink(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shrinkMax*time.Second)
	defer cancel()
	admin := g.kvd.client.Admin()
	all, err := admin.Nodes(ctx)
	for _, n := range all {
		if err == nil && g.kvd.memberOf(n.ID) < 0 {
			err = admin.Decommission(ctx, n.ID)
		}
	}
	if err != nil {
		return err
	}
	return g.until(ctx, func(int) bool {
		return !slices.ContainsFunc(g.kvd.cluster.processes[nodes:], func(p *process) bool { return p.child.Running() })
	})
}

// printState shows what a stalled removal is waiting for, because the cluster is deleted afterwards.
func (g *growRun) printState(ctx context.Context) {
	const eventsMax = 40
	for _, e := range g.Events[max(len(g.Events)-eventsMax, 0):] {
		fmt.Fprintf(g.out, "    %d s: %s, %s\n", e.At, e.Kind, e.Text)
	}
	admin := g.kvd.client.Admin()
	operators, operatorsErr := admin.Operators(ctx)
	nodes, nodesErr := admin.Nodes(ctx)
	fmt.Fprintf(g.out, "  operators: %+v\n  nodes: %+v\n  errors: %v\n", operators, nodes, errors.Join(operatorsErr, nodesErr))
}
