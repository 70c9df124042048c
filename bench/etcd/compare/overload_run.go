package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/kv"
)

const (
	capacityClients = 128
	// stepTTL is shorter than a step, so that a lease cannot outlast one without renewals.
	stepTTL = 3 * time.Second

	pauseMultiple = 0.7
	pauseAfter    = 2 * time.Second
	pauseLength   = 3 * time.Second
	pauseTTL      = 2 * pauseLength
	recoveryMax   = 15 * time.Second

	fewClients, manyClients = 4, 256
	// A large commit or scan has about 1 MB, because etcd accepts requests of up to 1.5 MiB.
	commitKeys, commitValueBytes = 16, 64_000
	crowdRows, scanValueBytes    = 10 * scalingBatch, 1000
	// crowdQuota is the least quota for large requests, so that few clients meet their deadlines.
	crowdQuota = 0.3
)

// overloadRun measures the cases of one subject on one cluster.
type overloadRun struct {
	subject
	out     io.Writer
	cluster limited
	client  access
	numbers atomic.Int64
	results overloadResults
}

func (r *overloadRun) measure(ctx context.Context, s settings) (err error) {
	s.variant, s.quota = r.variant, r.quota
	if r.cluster, err = startLimited(ctx, s, r.system, nodes); err != nil {
		return err
	}
	defer r.cluster.close()
	defer func() {
		err = errors.Join(err, r.cluster.processes().checkAlive(), r.cluster.setQuota(0))
		r.cluster.processes().signal(syscall.SIGKILL) // an orderly stop takes seconds, and the data is not needed
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := r.cluster.unlimited(ctx, r.createSpaces); err != nil {
		return err
	}
	if r.client, err = r.connect(ctx, r.cluster.side); err != nil {
		return err
	}
	selected := func(name string) bool { return err == nil && s.measures(name) && slices.Contains(r.cases, name) }
	capacity := s.capacity
	if capacity == 0 && (selected(caseSteps) || selected(casePause)) {
		capacity, err = r.measureCapacity(ctx)
	}
	for _, m := range s.multiples {
		if selected(caseSteps) {
			err = r.step(ctx, caseSteps, fmt.Sprint(m, "×"), r.client.small, func(f *flood) { f.openLoop(m * capacity) })
		}
	}
	if selected(casePause) {
		err = r.pauseBusiest(ctx, pauseMultiple*capacity)
	}
	r.cluster.settings.quota = max(r.quota, crowdQuota)
	if selected(caseScans) {
		err = r.largeScans(ctx)
	}
	if selected(caseCommits) { // comes last, because its compactions would disturb the other cases
		err = r.largeCommits(ctx)
	}
	return err
}

// spaces returns the keyspaces under load.
func (r *overloadRun) spaces() []string {
	if r.system == "etcd" || r.variant.asEtcd() {
		return []string{spaceEtcd}
	}
	return []string{spaceHash8, spaceRange}
}

func (r *overloadRun) createSpaces(ctx context.Context) error {
	return retry(ctx, "creating the keyspaces", func(ctx context.Context) error {
		for _, space := range r.spaces() {
			if err := r.cluster.makeSpace(ctx, space, 0); err != nil && kv.KindOf(err) != kv.Exists {
				return err
			}
		}
		return nil
	})
}

// settle waits until the backlog of the previous step is gone. It puts kvd's leaders on one node,
// where kvd would otherwise gather them in the middle of a step.
func (r *overloadRun) settle(ctx context.Context) error {
	return retry(ctx, "waiting for the cluster to settle", func(ctx context.Context) error {
		if k, ok := r.cluster.side.(*kvdSide); ok {
			if _, err := k.gatherSpaces(ctx, r.spaces()...); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, attemptDeadline/2)
		defer cancel()
		return inParallel(ctx, settleKeys, settleKeys/4, r.client.small)
	})
}

// observe runs a flood on a settled cluster, and adds the result of play to r.results, along with
// the leader changes and the fate of a lease. The quota applies only during the flood.
func (r *overloadRun) observe(ctx context.Context, do operation, ttl time.Duration, play func(*flood) overloadResult) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var before, after map[kv.PartitionID]uint64
	var alive func() bool
	terms := func(ctx context.Context, into *map[kv.PartitionID]uint64) error {
		return retry(ctx, "reading the terms", func(ctx context.Context) (err error) {
			*into, err = r.cluster.side.(faultSide).terms(ctx)
			return err
		})
	}
	if err := r.cluster.unlimited(ctx, func(bounded context.Context) error {
		if err := r.settle(bounded); err != nil {
			return err
		}
		return errors.Join(terms(bounded, &before), retry(bounded, "granting a lease", func(attempt context.Context) (err error) {
			stop := context.AfterFunc(attempt, cancel) // the lease outlives this attempt, but its grant must not
			defer stop()
			alive, err = r.client.lease(ctx, ttl)
			return err
		}))
	}); err != nil {
		return err
	}
	f := newFlood(ctx, do, &r.numbers)
	f.attempts = r.cluster.settings.attempts
	x := play(f)
	x.subject, x.quota, x.leaseKept = r.name, r.cluster.settings.quota, alive()
	f.stop()
	if err := r.cluster.unlimited(ctx, func(ctx context.Context) error { return terms(ctx, &after) }); err != nil {
		return err
	}
	for id, term := range before {
		x.changes = max(x.changes, float64(after[id])-float64(term))
	}
	r.results = append(r.results, x)
	x.log(r.out, f)
	return ctx.Err()
}

// cpuTimes returns the CPU time of each server and, last, of this process.
func (r *overloadRun) cpuTimes() (seconds []float64) {
	for _, pid := range append(r.cluster.processes().pids(), os.Getpid()) {
		p, _ := machine.ReadProcess(pid) // checkAlive reports a server that has exited
		seconds = append(seconds, p.CPU.Seconds())
	}
	return seconds
}

// cpusBetween waits until the end of a period of a flood, and returns the CPUs that the processes of
// cpuTimes used in it.
func (r *overloadRun) cpusBetween(f *flood, from, to time.Duration) []float64 {
	f.await(from)
	before := r.cpuTimes()
	f.await(to)
	cpus := r.cpuTimes()
	for i := range cpus {
		cpus[i] = (cpus[i] - before[i]) / (to - from).Seconds()
	}
	return cpus
}

// step measures the load that start begins. Its warm-up lets the first deadlines pass, so that
// retries are part of the measured load.
func (r *overloadRun) step(ctx context.Context, group, label string, do operation, start func(*flood)) error {
	window := time.Duration(r.cluster.settings.seconds * float64(time.Second)).Round(slotLength)
	from := min(window/2, attemptsMax*attemptDeadline).Round(slotLength)
	return r.observe(ctx, do, stepTTL, func(f *flood) overloadResult {
		start(f)
		cpus := r.cpusBetween(f, from, from+window)
		t := f.between(from, from+window)
		perSecond := func(n int) float64 { return float64(n) / window.Seconds() }
		return overloadResult{
			group: group, label: label, offered: perSecond(t.arrived), completed: perSecond(t.completed), latency: median(t.latencies),
			refused: perSecond(len(t.refusals)), refusalLatency: median(t.refusals), unclear: perSecond(t.unclear),
			quotaUsed: slices.Max(cpus[:nodes]) / r.cluster.settings.quota, generator: cpus[nodes],
		}
	})
}

func (r *overloadRun) closedStep(ctx context.Context, group string, do operation, clients int) error {
	return r.step(ctx, group, fmt.Sprint(clients, " clients"), do, func(f *flood) { f.closedLoop(clients) })
}

// measureCapacity returns the requests per second of a closed loop.
func (r *overloadRun) measureCapacity(ctx context.Context) (float64, error) {
	if err := r.closedStep(ctx, caseSteps, r.client.small, capacityClients); err != nil {
		return 0, err
	}
	x := &r.results[len(r.results)-1]
	if x.isCapacity = true; x.completed == 0 {
		return 0, fmt.Errorf("none of %d clients completed a request in time: raise -quota", capacityClients)
	}
	return x.completed, nil
}

// pauseBusiest suspends the server that uses the most CPU time, and measures the time from its
// resumption until service is normal.
func (r *overloadRun) pauseBusiest(ctx context.Context, rate float64) error {
	return r.observe(ctx, r.client.small, pauseTTL, func(f *flood) overloadResult {
		f.openLoop(rate)
		cpus := r.cpusBetween(f, 0, pauseAfter)[:nodes]
		busiest := r.cluster.processes().processes[slices.Index(cpus, slices.Max(cpus))]
		const resumed = pauseAfter + pauseLength
		busiest.signal(syscall.SIGSTOP)
		f.await(resumed)
		busiest.signal(syscall.SIGCONT)
		x := overloadResult{group: casePause, label: fmt.Sprint(pauseMultiple, "×"), recovery: math.Inf(1)}
		var t time.Duration
		for ; t <= recoveryMax && math.IsInf(x.recovery, 1); t += slotLength {
			if f.normalFrom(resumed + t) {
				x.recovery = t.Seconds()
			}
		}
		end := resumed + t - slotLength + normalWindow
		x.offered = float64(f.between(0, end).arrived) / end.Seconds()
		x.completed = float64(f.between(end-normalWindow, end).completed) / normalWindow.Seconds()
		return x
	})
}

// crowd measures large requests with few clients, and then with many.
func (r *overloadRun) crowd(ctx context.Context, group string, do operation) error {
	if err := r.closedStep(ctx, group, do, fewClients); err != nil {
		return err
	}
	return r.closedStep(ctx, group, do, manyClients)
}

func (r *overloadRun) largeCommits(ctx context.Context) error {
	value := randomBytes(commitKeys * commitValueBytes)
	return r.crowd(ctx, caseCommits, func(ctx context.Context, n int) error {
		_, err := r.client.large.(load.Transactor).Update(ctx, func(_ context.Context, tx load.Tx) error {
			for i := range commitKeys {
				tx.Put(fmt.Appendf(nil, "~large/%d/%d", n, i), value[i*commitValueBytes:][:commitValueBytes])
			}
			return nil
		})
		return err
	})
}

func (r *overloadRun) largeScans(ctx context.Context) error {
	value := randomBytes(scanValueBytes)
	if err := r.cluster.unlimited(ctx, func(ctx context.Context) error {
		return retry(ctx, "loading the rows", func(ctx context.Context) error {
			return putKeys(ctx, r.client.large, crowdRows, func([]byte) []byte { return value })
		})
	}); err != nil {
		return err
	}
	return r.crowd(ctx, caseScans, func(ctx context.Context, _ int) error {
		rows, err := r.client.large.Scan(ctx, scalingKey(0), scalingKey(crowdRows), crowdRows)
		if err == nil && len(rows) != crowdRows {
			err = fmt.Errorf("the scan returned %d of %d rows", len(rows), crowdRows)
		}
		return err
	})
}
