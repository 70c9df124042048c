package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// recoverMax bounds each wait for a cluster that should recover. It only keeps a broken run from
// hanging.
const recoverMax = 2 * time.Minute

const pollInterval = 20 * time.Millisecond

// faultRun is a plannedRun in progress.
type faultRun struct {
	plannedRun
	settings settings // dir is specific to this run
	cluster  faultSide
	loads    []*traffic // by client
	events   *log.Logger
	cleanup  []func()

	calm    span   // before the first fault; zero if the run starts with the fault
	faults  []span // during each fault
	changes float64
	failure error
}

// span is a half-open time interval.
type span struct{ from, to time.Time }

func (s span) contains(t time.Time) bool { return !t.Before(s.from) && t.Before(s.to) }

// start forms the cluster and connects the clients.
func (r *faultRun) start(ctx context.Context) error {
	s := r.settings
	if err := os.Mkdir(s.dir, 0o755); err != nil {
		return err
	}
	events, err := os.Create(filepath.Join(s.dir, "events.log"))
	if err != nil {
		return err
	}
	r.cleanup = append(r.cleanup, func() { _ = events.Close() })
	r.events = log.New(events, "", log.LstdFlags|log.Lmicroseconds|log.LUTC)

	s.etcdPort, s.kvdFlags = true, "--log-level info "+s.kvdFlags
	if r.situation.syncs.every > 1 {
		s.syncs = r.situation.syncs
	}
	if r.situation.crowd > 0 && !s.tls {
		s.tls, s.network = true, &network{}
		if s.network.certs, err = makeCertificates(s.dir, s.network); err != nil {
			return err
		}
	}
	started, err := startSide(ctx, s, r.side, events)
	if err != nil {
		return err
	}
	r.cluster = started.(faultSide)
	r.cleanup = append(r.cleanup, func() {
		for _, p := range started.processes().processes {
			p.child.Kill() // a graceful shutdown takes too long on slow disks
		}
		started.stop()
	})
	if err := retry(ctx, "preparing the cluster", r.cluster.prepareFaults); err != nil {
		return err
	}
	for _, name := range r.clients {
		c, err := r.connect(ctx, name, r.cluster.etcdEndpoints())
		if err != nil {
			return err
		}
		r.loads = append(r.loads, newTraffic(name, c))
	}
	if r.situation.steady {
		r.awaitBalance(ctx)
	}
	return ctx.Err()
}

// awaitBalance waits until the leaders stop moving. A new kvd cluster rebalances them in its first
// seconds, which must not be attributed to the fault. If they keep moving, the run proceeds and
// reports the changes.
func (r *faultRun) awaitBalance(ctx context.Context) {
	const rest, checksMax = 7 * time.Second, 3
	before, _ := r.cluster.terms(ctx) // unknown terms count as a change
	for range checksMax {
		pause(ctx, rest)
		after, err := r.cluster.terms(ctx)
		if err == nil && maps.Equal(before, after) {
			return
		}
		before = after
	}
}

// connect opens a client that lives as long as the run, and waits until it can read. kvd's client
// finds the leaders by itself, so the endpoints are only for etcd's.
func (r *faultRun) connect(ctx context.Context, name string, endpoints []string) (loadClient, error) {
	var c loadClient
	if name == clientEtcd {
		opened, err := openEtcd(endpoints, r.cluster.etcdTLS())
		if err != nil {
			return nil, err
		}
		r.cleanup = append(r.cleanup, func() { _ = opened.Close() })
		c = etcdLoadClient{opened}
	} else {
		side := r.cluster.(*kvdSide)
		opened, err := side.newClient(ctx, "")
		if err != nil {
			return nil, err
		}
		r.cleanup = append(r.cleanup, func() { _ = opened.Close() })
		c = kvdLoadClient{opened.In(side.loadSpace)}
	}
	return c, retry(ctx, "the first read", func(ctx context.Context) error {
		_, err := c.read(ctx, 0)
		return err
	})
}

// perform runs the situation's script.
func (r *faultRun) perform(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer r.finishLoad()
	defer cancel()
	return r.situation.script(ctx, r)
}

func (r *faultRun) startLoad(ctx context.Context) {
	for _, l := range r.loads {
		l.start(ctx, r.situation.workers)
	}
}

// finishLoad stops sending requests and waits for those in flight.
func (r *faultRun) finishLoad() {
	for _, l := range r.loads {
		l.stopped.Store(true)
	}
	for _, l := range r.loads {
		l.group.Wait()
	}
}

// length returns the duration of the fault.
func (r *faultRun) length() time.Duration {
	if r.settings.seconds > 0 {
		return time.Duration(r.settings.seconds * float64(time.Second))
	}
	return r.situation.length
}

// countChanges runs play and records the leader changes per minute of the worst partition.
func (r *faultRun) countChanges(ctx context.Context, play func() error) error {
	var before, after map[kv.PartitionID]uint64
	read := func(terms *map[kv.PartitionID]uint64) error {
		return retry(ctx, "reading the terms", func(ctx context.Context) (err error) {
			*terms, err = r.cluster.terms(ctx)
			return err
		})
	}
	if err := read(&before); err != nil {
		return err
	}
	began := time.Now()
	if err := play(); err != nil {
		return err
	}
	if err := read(&after); err != nil {
		return err
	}
	r.events.Printf("terms by partition: %v before, %v after", before, after)
	r.changes = changesPerMinute(before, after, time.Since(began))
	return nil
}

// audit checks that all servers are running and reads back every key that the clients wrote.
func (r *faultRun) audit(ctx context.Context) error {
	errs := []error{r.cluster.processes().checkAlive()}
	for _, l := range r.loads {
		errs = append(errs, retry(ctx, "reading all keys back", func(ctx context.Context) (err error) {
			l.applied, err = l.client.readAll(ctx)
			return err
		}))
	}
	return errors.Join(errs...)
}

// observations returns one observation per client.
func (r *faultRun) observations() (all []observation) {
	for i, name := range r.clients {
		o := observation{}
		if r.failure == nil {
			l := r.loads[i]
			o = observe(l.done, l.applied, r.calm, r.faults)
			o.changes, o.resumed = r.changes, l.resumed
		}
		o.row, o.failure = row{r.situation, r.side, name}, r.failure
		all = append(all, o)
	}
	return all
}

func (r *faultRun) close() {
	for _, l := range r.loads {
		l.logTrouble(r.events)
	}
	for i := len(r.cleanup) - 1; i >= 0; i-- {
		r.cleanup[i]()
	}
	removeData(r.settings.dir)
}

// retry calls try until it succeeds or recoverMax has passed, and then returns the last error. It
// retries all errors, because any error may be transient right after a fault.
func retry(ctx context.Context, what string, try func(ctx context.Context) error) error {
	for deadline := time.Now().Add(recoverMax); ; pause(ctx, 5*pollInterval) {
		opCtx, cancel := context.WithTimeout(ctx, requestDeadline)
		err := try(opCtx)
		cancel()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Now().After(deadline):
			return fmt.Errorf("%s: no success within %v: %w", what, recoverMax, err)
		}
	}
}
