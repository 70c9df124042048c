package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

// settings holds the configuration of a run, mostly from flags.
type settings struct {
	kvd, etcdnode string // binaries
	postgres      string // binary
	baseline      string // binary of another kvd build, if any
	dir           string // parent directory of all servers' data
	points        string
	sides         []string
	rounds        int
	seconds       float64
	keys          int
	rest          time.Duration
	markdown      string
	keep          bool
	stages        bool   // profile kvd's nodes in each round
	profile       string // file for the sum of those profiles; may be empty
	tls           bool
	etcdPort      bool          // kvd start opens its etcd port
	variant       variant       // of the kvd cluster to start
	kvdFlags      string        // extra flags for kvd start
	scale         float64       // size factor for the large points
	delay         time.Duration // one-way link delay
	network       *network
	syncs         slowSyncs  // applies to all servers from startup
	groups        *cpuGroups // limits all servers; nil except with -scaling and -overload
	modes
}

// modes selects and configures the alternatives to the default comparison. A mode is off if its
// field is zero.
type modes struct {
	failovers  int // number of kills
	partitions int // number of partitions for -failover

	snapshotCost bool
	contention   bool
	orders       bool

	tables string   // the Markdown file whose tables are regenerated
	only   []string // names of those tables; empty means all

	badDay   bool
	rows     []string // rows of the selected mode; empty means all
	clients  []string
	stops    int // number of leader kills, and of leader freezes
	parallel bool

	scaling string  // directory of the saved rounds
	quota   float64 // CPUs per server
	workers int     // of the skewed load
	hot     int     // partitions under the skewed load

	overload  string    // directory for the tables and the picture
	subjects  []subject // selected by -sides
	multiples []float64 // of the capacity
	attempts  int       // of each request, at most
	capacity  float64   // requests per second; 0 means that it is measured
}

// measures reports whether -rows selects a row.
func (s settings) measures(row string) bool { return len(s.rows) == 0 || slices.Contains(s.rows, row) }

// paired reports whether kvd is compared with itself, in alternating turns.
func (s settings) paired() bool {
	return s.snapshotCost || s.baseline != "" && !s.badDay && s.failovers == 0
}

// benchmark holds the state of one run: the running sides and the loaded keyspaces.
type benchmark struct {
	settings
	out    io.Writer
	order  []side               // in start order
	loaded map[string]time.Time // when each keyspace finished loading
	etcds  connections
	errors errorCounts

	loadCosts    map[variant][]float64 // indexed like loadCostNames
	memoryGroups []string              // directories of the control groups to remove

	profiles []*profile.Profile // taken so far, for -profile
}

// errorCounts counts errors by failed operation and error kind.
type errorCounts map[errorKey]*errorCount

type errorCount struct {
	count int64
	first string // message of the first error
}

func (c errorCounts) add(k errorKey, n int64, message string) {
	if c[k] == nil {
		c[k] = &errorCount{first: message}
	}
	c[k].count += n
}

type errorKey struct{ point, contender, operation, kind string }

// outcome holds the results of one point.
type outcome struct {
	point   point
	objects int         // after scaling; 0 if the point has none
	rounds  [][]figures // by contender
	medians []figures   // by contender
	errors  []int64     // by contender, over all rounds
	failure error       // if set, there are no figures
}

var errInterrupted = errors.New("interrupted: points that were not finished have no figures")

// side returns the named cluster, or nil if it has not been started.
func (d *benchmark) side(name string) side {
	for _, s := range d.order {
		if s.processes().side == name {
			return s
		}
	}
	return nil
}

// start returns the contender's cluster, and starts it on first use.
func (d *benchmark) start(ctx context.Context, c contender) (side, error) {
	if s := d.side(c.cluster()); s != nil {
		return s, nil
	}
	own := d.settings
	own.variant = c.variant
	s, err := startSide(ctx, own, c.side, d.out)
	if err == nil {
		d.order = append(d.order, s)
	}
	return s, err
}

func (d *benchmark) stop() {
	d.etcds.close()
	for _, s := range d.order {
		// A leader waits for a successor if all nodes shut down at once, and the data is not needed.
		for _, p := range s.processes().processes {
			if !p.family {
				p.child.Kill()
			}
		}
		s.stop()
	}
	for _, dir := range d.memoryGroups {
		if err := os.Remove(dir); err != nil {
			fmt.Fprintln(d.out, "a control group is left:", err)
		}
	}
}

// run measures all chosen points. It continues after a failed point, but stops if a server has
// died.
func (d *benchmark) run(ctx context.Context, chosen []point) ([]outcome, error) {
	d.loaded, d.errors, d.etcds = map[string]time.Time{}, errorCounts{}, connections{}
	d.loadCosts = map[variant][]float64{}
	var all []outcome
	var errs []error
	for i, p := range chosen {
		d.suspendUnused(chosen[i:])
		measure := d.measure
		if p.dedicated {
			measure = d.measureDedicated
		}
		o := measure(ctx, p)
		if ctx.Err() != nil {
			return all, errInterrupted
		}
		all = append(all, o)
		if o.failure != nil {
			fmt.Fprintf(d.out, "%s FAILED: %v\n", p.name, o.failure)
			errs = append(errs, fmt.Errorf("%s: %w", p.name, o.failure))
		} else {
			writeText(d.out, o)
		}
		for _, s := range d.order {
			if err := s.processes().checkAlive(); err != nil {
				for _, skipped := range chosen[i+1:] {
					all = append(all, outcome{point: skipped, failure: err})
				}
				return all, errors.Join(append(errs, err)...)
			}
		}
	}
	return all, errors.Join(errs...)
}

// suspendUnused suspends the clusters that none of the remaining points needs, because even an idle
// cluster uses CPU.
func (d *benchmark) suspendUnused(remaining []point) {
	used := map[string]bool{}
	for _, p := range remaining {
		for _, c := range p.contenders {
			used[c.cluster()] = true
		}
	}
	for _, s := range d.order {
		if c := s.processes(); !used[c.side] && !c.suspended {
			c.suspend()
		}
	}
}

// measure loads the data of a point and runs all its rounds.
func (d *benchmark) measure(ctx context.Context, p point) outcome {
	o := outcome{point: p, rounds: make([][]figures, len(p.contenders)), errors: make([]int64, len(p.contenders))}
	if p.objects > 0 {
		o.objects = d.scaled(p.objects)
	}
	fmt.Fprintf(d.out, "\n%s: %s\n", p.name, p.title)
	for _, c := range p.contenders {
		if o.failure = d.load(ctx, p, c); o.failure == nil && p.memory > 0 {
			o.failure = d.restartWithin(ctx, c, p.memory)
		}
		if o.failure != nil {
			return o
		}
	}
	for round := range d.rounds {
		for i, c := range p.contenders {
			f, failed, err := d.round(ctx, p, c, round)
			if err != nil {
				o.failure = fmt.Errorf("%s, round %d: %w", c.label, round+1, err)
				return o
			}
			o.rounds[i] = append(o.rounds[i], f)
			o.errors[i] += failed
		}
	}
	for _, rounds := range o.rounds {
		o.medians = append(o.medians, medians(rounds))
	}
	return o
}

// suspends reports whether clusters are suspended between their turns. Otherwise they stay idle,
// because a resumed cluster elects new leaders, which takes longer than a short turn.
func (s settings) suspends() bool {
	return !s.network.delayed() && !s.paired() && (s.tables == "" || s.points == groupLarge) && !s.contention && !s.orders
}

// awaitIdle lets the flushes and compactions of earlier turns finish, so that a cluster that is not
// suspended does not slow another one down.
func (d *benchmark) awaitIdle(ctx context.Context) error {
	if d.suspends() || d.paired() {
		return nil
	}
	const step, stepsMax = 100 * time.Millisecond, 30
	var all cluster
	for _, s := range d.order {
		all.processes = append(all.processes, s.processes().processes...)
	}
	for range stepsMax {
		used, err := cpuDuring(&all, func() error { pause(ctx, step); return ctx.Err() })
		if err != nil || used <= step/5 {
			return err
		}
	}
	return nil
}

// alone suspends all clusters except s, if the run suspends any.
func (d *benchmark) alone(s side) {
	for _, other := range d.order {
		if other != s && !other.processes().suspended && d.suspends() {
			other.processes().suspend()
		}
	}
}

// turn suspends the other sides, resumes the contender's side and waits until it is ready.
func (d *benchmark) turn(ctx context.Context, c contender) (side, load.Target, error) {
	s := d.side(c.cluster())
	d.alone(s)
	t, err := d.target(ctx, s, c)
	if err != nil {
		return nil, nil, err
	}
	if err := resumeSide(ctx, s, t, d.rest); err != nil {
		return nil, nil, err
	}
	if err := d.awaitLeaders(ctx, s, c); err != nil {
		return nil, nil, err
	}
	if c.pinned {
		if t, err = s.pinned(ctx, c.space); err != nil {
			return nil, nil, err
		}
	}
	return s, t, nil
}

// target returns the target through which contender c accesses side s.
func (d *benchmark) target(ctx context.Context, s side, c contender) (load.Target, error) {
	if c.lazy {
		return s.(*kvdSide).lazyTarget(ctx, c.space)
	}
	if c.connections == 0 {
		return s.target(c.space), nil
	}
	clients, err := d.etcds.to(s.(etcdAPISide), c.connections)
	if err != nil {
		return nil, err
	}
	t := &etcdPool{clients: clients}
	if c.guarded {
		return &guardedTarget{etcdPool: t}, nil
	}
	return t, nil
}

// stale returns a target for stale reads. It first waits until the loaded keys are old enough to be
// visible to them.
func (d *benchmark) stale(ctx context.Context, c contender, t load.Target) (load.Target, error) {
	place, ok := t.(staleReader)
	if !ok {
		return nil, fmt.Errorf("%s does not support stale reads", c.side)
	}
	if at, ok := d.loaded[c.place()]; ok {
		pause(ctx, time.Until(at.Add(c.stale+staleMargin)))
	}
	return place.staleBy(c.stale), ctx.Err()
}

// staleMargin is how much older than a read's staleness the keys must be. The margin is needed
// because kvd measures staleness from the newest timestamp that its client knows.
const staleMargin = time.Second

func warmupOf(measured time.Duration) time.Duration { return min(measured/4, 3*time.Second) }

// round measures one contender once, and counts its errors.
func (d *benchmark) round(ctx context.Context, p point, c contender, number int) (f figures, failed int64, err error) {
	if p.trial != nil {
		if f, err = d.runTrial(ctx, p, c); err == nil {
			writeTurn(d.out, c.label, number+1, f, d.side(c.cluster()).leaders(ctx, c.space))
		}
		return f, 0, err
	}
	r, f, err := d.drive(ctx, p, c, number)
	if err == nil && c.variant == variantSpread {
		err = d.side(c.cluster()).(*kvdSide).checkSpread(ctx, c.space)
	}
	if err != nil {
		return f, 0, err
	}
	writeRound(d.out, c.label, number+1, f, r, d.side(c.cluster()).leaders(ctx, c.space))
	for _, e := range r.Errors { // r.Total omits the bank's audits
		failed += e.Count
	}
	return f, failed, nil
}

// drive prepares a contender and runs the point's workload on it.
func (d *benchmark) drive(ctx context.Context, p point, c contender, number int) (*load.Result, figures, error) {
	s, t, err := d.ready(ctx, c)
	if err != nil {
		return nil, figures{}, err
	}
	if err := d.awaitIdle(ctx); err != nil {
		return nil, figures{}, err
	}
	if p.absent {
		t = absentTarget{t}
	}
	if p.group == groupLarge {
		return d.workLarge(ctx, p, c, t, d.options(p, c, number, s))
	}
	return d.work(ctx, p, c, t, d.options(p, c, number, s))
}

// ready gives a contender its turn and prepares its target for a workload.
func (d *benchmark) ready(ctx context.Context, c contender) (side, load.Target, error) {
	s, t, err := d.turn(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	if c.stale > 0 {
		if t, err = d.stale(ctx, c, t); err != nil {
			return nil, nil, err
		}
	}
	if c.adders > 0 {
		t = t.(*kvdHashTarget).withAdders(c.adders)
	}
	if x, ok := t.(preparer); ok {
		err = x.prepare(ctx)
	}
	return s, t, err
}

// work runs a workload together with the contender's background load of lease renewals, scans or
// watchers.
func (d *benchmark) work(ctx context.Context, p point, c contender, t load.Target, o load.Options) (*load.Result, figures, error) {
	seen := newErrorRecorder(t)
	leases, err := startRenewals(ctx, t, c.leases)
	if err != nil {
		return nil, figures{}, err
	}
	beside, err := startScanners(ctx, t, c, d.keys)
	if err != nil {
		return nil, figures{}, err
	}
	stopWatchers := func() error { return nil }
	if c.watchers > 0 {
		stopWatchers = t.(watchable).watchAll(ctx, c.watchers)
	}
	finishStages := d.startStages(ctx, c, o.Warmup, o.Duration)
	r, err := load.Run(ctx, seen, o)
	rate := beside.stop()
	renewed, leasesErr := leases.stop(ctx)
	if err := cmp.Or(err, leasesErr, stopWatchers()); err != nil {
		return nil, figures{}, err
	}
	for _, e := range r.Errors {
		d.errors.add(errorKey{p.name, c.label, e.Operation, e.Kind}, e.Count, seen.message(e.Kind))
	}
	if n := beside.failed.Load(); n > 0 {
		d.errors.add(errorKey{p.name, c.label, "background scan", "any"}, n, beside.message)
	}
	if r.Verdict == load.VerdictInvalid {
		return nil, figures{}, kv.Errorf(kv.Corruption, "the workload read wrong data: %s", strings.Join(r.ViolationExamples, "; "))
	}
	f := figuresOf(r, rate+renewed)
	if len(beside.millis) > 0 {
		f[scanMS] = median(beside.millis)
	}
	if o.Rate == 0 { // the report counts until the last response, so one straggler would lower a short round
		f[opsPerSecond] = float64(r.Total.Ops) / o.Duration.Seconds()
	}
	err = finishStages(&f)
	return r, f, err
}

// options returns the options of load.Run for one round.
func (d *benchmark) options(p point, c contender, number int, s side) load.Options {
	measured := time.Duration(d.seconds*float64(time.Second)) * time.Duration(max(p.longer, 1))
	o := load.Options{
		Workload: cmp.Or(c.workload, p.workload), Workers: p.workers, Keys: min(d.keysOf(c), cmp.Or(p.keys, d.keys)), ValueBytes: cmp.Or(p.valueBytes, 100),
		SkipLoad: p.workload != workloadBank, Duration: measured, Warmup: warmupOf(measured), Seed: uint64(number) + 1, Ordered: true,
		Tx: p.txOptions(c), Rate: p.rate, Orders: load.OrderOptions(oneWarehouse(d.scale)),
		// PostgreSQL keeps no older state that an audit could read.
		Bank:    load.BankOptions{StaleBy: -1, AuditEvery: auditEvery, Accounts: p.accounts, Unread: c.unread},
		Observe: load.Observe{PIDs: s.processes().pids(), Carriers: d.network.carriers(), Device: d.dir},
	}
	if p.oneKey {
		o.Keys = 1
	}
	if p.group == groupLarge { // with the same seed, a point would find its predecessor's keys cached
		o.Seed += uint64(crc32.ChecksumIEEE([]byte(p.name)))
	}
	return o
}
