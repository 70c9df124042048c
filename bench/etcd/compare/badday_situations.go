package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/connectivity"
)

// situation is a fault scenario of -bad-day.
type situation struct {
	name, title string
	// batch groups adjacent situations that need little CPU and may run concurrently. A situation
	// without a batch always runs alone.
	batch   string
	length  time.Duration // duration of the fault, unless -seconds is given
	syncs   slowSyncs
	workers int // closed-loop writers; 0 sends requests at a fixed rate
	crowd   int // TLS clients that reconnect
	script  func(ctx context.Context, r *faultRun) error

	steady   bool // no leader should change, so the run first waits for the initial rebalancing
	failover bool // the figure of interest is the write gap, which -baseline also measures
	graceful bool // no read may fail either
}

const (
	warmUp     = 2 * time.Second  // unmeasured load at the start
	calmLength = 10 * time.Second // load before a fault: 600 writes for the normal p99
	// recoveryAllowed is how long after the start of a fault the second p99 begins.
	recoveryAllowed = 5 * time.Second
	rollingPasses   = 2 // restarts of each node

	afterwards  = 500 * time.Millisecond // extra observation once writes succeed without the leader
	betweenKill = 2 * time.Second        // pause after a restarted node has caught up
)

var situations = []*situation{
	everyTenthSync(400 * time.Millisecond),
	everyTenthSync(800 * time.Millisecond),
	everyTenthSync(2 * time.Second),
	{
		name: "all-slow", title: "every fsync takes 0.5 s on all nodes, 64 writers", batch: "syncs", length: 40 * time.Second,
		syncs: slowSyncs{delay: 500 * time.Millisecond, every: 1}, workers: 64,
		script: slowAllDisks,
	},
	{
		name: "leader-slow", title: "the leader's disk takes 0.1 s per sync", batch: "leader-slow", length: 15 * time.Second,
		syncs:  slowSyncs{delay: 100 * time.Millisecond, every: 1},
		script: slowLeaderDisk,
	},
	{
		name: "leader-hung", title: "the leader's disk hangs", batch: "leader-hung", length: 15 * time.Second,
		syncs:  slowSyncs{delay: time.Hour, every: 1},
		script: slowLeaderDisk,
	},
	{
		name: "busy", title: "20 busy loops per CPU", length: 30 * time.Second,
		script: starveCPUs, steady: true,
	},
	{
		name: "kill", title: "the leader is killed", batch: "stops",
		script:   func(ctx context.Context, r *faultRun) error { return stopLeaders(ctx, r, syscall.SIGKILL) },
		failover: true,
	},
	{
		name: "freeze", title: "the leader is frozen", batch: "stops",
		script:   func(ctx context.Context, r *faultRun) error { return stopLeaders(ctx, r, syscall.SIGSTOP) },
		failover: true,
	},
	{
		name: "rolling", title: "rolling restart with SIGTERM", batch: "stops",
		script: restartOneByOne, graceful: true,
	},
	{
		name: "restart", title: "all nodes restart, 500 TLS clients reconnect, CPUs busy", crowd: 500,
		script: restartAll,
	},
}

func everyTenthSync(delay time.Duration) *situation {
	return &situation{
		name: fmt.Sprint("tenth-", delay.Seconds()), title: fmt.Sprintf("every tenth fsync takes %v s on all nodes", delay.Seconds()),
		batch: "syncs", length: time.Minute, syncs: slowSyncs{delay: delay, every: 10},
		script: sometimesSlowDisks, steady: true,
	}
}

func situationNames() (names []string) {
	for _, s := range situations {
		names = append(names, s.name)
	}
	return names
}

// chooseSituations returns the named situations, or all situations if names is empty.
func chooseSituations(names []string) ([]*situation, error) {
	for _, name := range names {
		if !slices.Contains(situationNames(), name) {
			return nil, fmt.Errorf("-rows: unknown row %q; the rows are %s", name, strings.Join(situationNames(), ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(situations), func(s *situation) bool {
		return len(names) > 0 && !slices.Contains(names, s.name)
	}), nil
}

// measureHealthy starts the load and measures the healthy cluster for the given time after a warm-up.
func (r *faultRun) measureHealthy(ctx context.Context, length time.Duration) error {
	r.startLoad(ctx)
	pause(ctx, warmUp)
	r.calm.from = time.Now()
	pause(ctx, length)
	r.calm.to = time.Now()
	return ctx.Err()
}

// sustainFault keeps the load running under a sustained fault, which inject starts. The fault must
// outlast the last request, because ending it earlier would let hung requests succeed.
func (r *faultRun) sustainFault(ctx context.Context, inject func(*helpers) error) error {
	return r.countChanges(ctx, func() error {
		var h helpers
		defer h.stop() // before reading the terms, because a faulty node may not respond
		began := time.Now()
		r.events.Print("the fault begins")
		if err := inject(&h); err != nil {
			return err
		}
		pause(ctx, r.length())
		r.faults = append(r.faults, span{began, time.Now()})
		r.finishLoad()
		return ctx.Err()
	})
}

// sometimesSlowDisks measures nodes that run under strace from their start.
func sometimesSlowDisks(ctx context.Context, r *faultRun) error {
	if err := r.sustainFault(ctx, func(*helpers) error { r.startLoad(ctx); return nil }); err != nil {
		return err
	}
	return r.situation.syncs.verify(r.cluster.processes().processes)
}

func slowAllDisks(ctx context.Context, r *faultRun) error {
	// The writers start after the fault: on healthy disks they would take all CPUs.
	return r.slowDisks(ctx, r.cluster.processes().processes, func() { r.startLoad(ctx) })
}

func slowLeaderDisk(ctx context.Context, r *faultRun) error {
	if err := r.measureHealthy(ctx, calmLength); err != nil {
		return err
	}
	var index int
	err := retry(ctx, "gathering the leaders on one node", func(ctx context.Context) (err error) {
		index, err = r.cluster.gatherLeaders(ctx)
		return err
	})
	if err != nil {
		return err
	}
	victim := r.cluster.processes().processes[index : index+1]
	r.events.Printf("%s leads", victim[0].name)
	return r.slowDisks(ctx, victim, func() {})
}

// slowDisks delays the syncs of running nodes, calls then, and sustains the fault.
func (r *faultRun) slowDisks(ctx context.Context, victims []*process, then func()) error {
	err := r.sustainFault(ctx, func(tracers *helpers) error {
		if err := tracers.attach(ctx, victims, r.situation.syncs); err != nil {
			return err
		}
		then()
		return nil
	})
	if err != nil {
		return err
	}
	return r.situation.syncs.verify(victims)
}

func starveCPUs(ctx context.Context, r *faultRun) error {
	if err := r.measureHealthy(ctx, calmLength/2); err != nil {
		return err
	}
	return r.sustainFault(ctx, func(loops *helpers) error { return loops.spin(0) })
}

// stopLeaders repeatedly kills or freezes the leader, while etcd's client uses the other nodes.
func stopLeaders(ctx context.Context, r *faultRun, signal syscall.Signal) error {
	var without [nodes]loadClient
	for i := range without {
		var err error
		if without[i], err = r.connect(ctx, clientEtcd, slices.Delete(slices.Clone(r.cluster.etcdEndpoints()), i, i+1)); err != nil {
			return err
		}
	}
	if err := r.measureHealthy(ctx, 0); err != nil {
		return err
	}
	return r.countChanges(ctx, func() error {
		for range r.settings.stops {
			index, err := r.avoidLeader(ctx, without)
			if err != nil {
				return err
			}
			if err := r.stopLeader(ctx, index, signal); err != nil {
				return err
			}
		}
		r.finishLoad()
		return ctx.Err()
	})
}

// avoidLeader directs etcd's client away from the leader, and returns the leader's index once that
// client has no request in flight to it.
func (r *faultRun) avoidLeader(ctx context.Context, without [nodes]loadClient) (int, error) {
	avoided := -1
	err := retry(ctx, "waiting for a stable leader", func(ctx context.Context) error {
		for range 2 {
			index, err := r.cluster.gatherLeaders(ctx)
			if err != nil || index == avoided {
				return err
			}
			for _, l := range r.loads {
				if l.name == clientEtcd {
					l.use(without[index])
				}
			}
			if err := r.awaitServed(ctx, time.Now()); err != nil {
				return err
			}
			avoided = index
		}
		return errors.New("the leader has moved")
	})
	return avoided, err
}

// stopLeader keeps a node down until writes succeed without it and all requests that were in flight
// have returned. Bringing it back earlier would hide requests that are stuck waiting for it.
func (r *faultRun) stopLeader(ctx context.Context, index int, signal syscall.Signal) error {
	p := r.cluster.processes().processes[index]
	r.events.Printf("%s leads and gets signal %d", p.name, signal)
	began := time.Now()
	p.signal(signal)
	if err := r.awaitServed(ctx, time.Now()); err != nil {
		return err
	}
	pause(ctx, afterwards)
	r.faults = append(r.faults, span{began, time.Now()})
	if signal == syscall.SIGSTOP {
		p.signal(syscall.SIGCONT)
	} else if err := r.restartNode(ctx, index); err != nil {
		return err
	}
	return awaitCaughtUp(ctx, r.cluster.caughtUp, index)
}

// awaitCaughtUp waits until a node has caught up, and then pauses for betweenKill.
func awaitCaughtUp(ctx context.Context, caughtUp func(context.Context, int) error, index int) error {
	if err := retry(ctx, "waiting for a node to catch up", func(ctx context.Context) error { return caughtUp(ctx, index) }); err != nil {
		return err
	}
	pause(ctx, betweenKill)
	return ctx.Err()
}

// awaitServed waits until every client has finished the requests that began before t and has
// completed a write that began after t.
func (r *faultRun) awaitServed(ctx context.Context, t time.Time) error {
	for _, l := range r.loads {
		for !l.servedSince(t) {
			if pause(ctx, pollInterval); ctx.Err() != nil {
				return ctx.Err()
			}
			if time.Since(t) > recoverMax {
				return fmt.Errorf("no write of %s's client succeeded for %v", l.name, recoverMax)
			}
		}
	}
	return nil
}

// restartNode waits for a signaled node to exit and restarts it.
func (r *faultRun) restartNode(ctx context.Context, index int) error {
	p := r.cluster.processes().processes[index]
	if _, err := p.child.Wait(recoverMax); err != nil {
		return fmt.Errorf("%s %w", p.name, err)
	}
	r.events.Printf("%s starts", p.name)
	if err := p.start(); err != nil {
		return err
	}
	_, err := p.waitReady(ctx)
	return err
}

func restartOneByOne(ctx context.Context, r *faultRun) error {
	if err := r.measureHealthy(ctx, 0); err != nil {
		return err
	}
	return r.countChanges(ctx, func() error {
		began := time.Now()
		for n := range rollingPasses * nodes {
			p := r.cluster.processes().processes[n%nodes]
			r.events.Printf("%s gets SIGTERM", p.name)
			p.signal(syscall.SIGTERM)
			if err := r.restartNode(ctx, n%nodes); err != nil {
				return err
			}
			if err := awaitCaughtUp(ctx, r.cluster.caughtUp, n%nodes); err != nil {
				return err
			}
		}
		r.faults = append(r.faults, span{began, time.Now()})
		r.finishLoad()
		return ctx.Err()
	})
}

// crowdNice gives the servers and busy loops a lower priority than this program, which simulates
// hundreds of clients. With the CPU share of a single process, it would be the bottleneck, and the
// servers would see no burst of connections.
const crowdNice = 10

// restartAll kills all nodes under a crowd of connected clients and starts them on busy CPUs. Each
// client then writes until it succeeds once.
func restartAll(ctx context.Context, r *faultRun) error {
	l, endpoints := r.loads[0], r.cluster.etcdEndpoints()
	crowd := make([]loadClient, r.situation.crowd)
	for i := range crowd {
		var err error
		if crowd[i], err = r.connect(ctx, l.name, endpoints[i%nodes:i%nodes+1]); err != nil {
			return err
		}
		l.write(ctx, crowd[i]) // must survive the restart
	}
	var loops helpers
	defer loops.stop()
	if err := loops.spin(crowdNice); err != nil {
		return err
	}
	all := r.cluster.processes().processes
	for _, p := range all {
		p.signal(syscall.SIGKILL)
	}
	for _, p := range all {
		<-p.child.Ended()
	}
	for _, c := range crowd {
		// etcd's client fails a write that it sends before it notices the closed connection, with any server.
		if c, ok := c.(etcdLoadClient); ok {
			c.client.ActiveConnection().WaitForStateChange(ctx, connectivity.Ready)
		}
	}
	r.events.Print("all nodes were killed and start")
	began := time.Now()
	for _, p := range all {
		p.nice = crowdNice
		if err := p.start(); err != nil {
			return err
		}
	}
	resumed := make([]float64, len(crowd))
	var group sync.WaitGroup
	for i, c := range crowd {
		group.Go(func() {
			resumed[i] = math.Inf(1)
			for ; ctx.Err() == nil && time.Since(began) < recoverMax; pause(ctx, failurePause) {
				if l.write(ctx, c) {
					resumed[i] = time.Since(began).Seconds()
					return
				}
			}
		})
	}
	group.Wait()
	slices.Sort(resumed)
	l.resumed, r.changes = resumed, math.NaN()
	return ctx.Err()
}
