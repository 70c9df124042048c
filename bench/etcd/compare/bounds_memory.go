package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
)

const (
	// memoryFactorMax is the multiple of its memory limit that no node may exceed.
	memoryFactorMax = 1.25

	pressureSeconds = 4
	// pressureStretch is how many times as long a load runs if none of its operations has ended.
	// The published table does not stretch, so that its counts of completed work are comparable.
	pressureStretch = 3
	// smallEvery is the interval of each of the four kinds of small requests.
	smallEvery = 10 * time.Millisecond
	// smallGrace is how long the last small requests may take beside the load before they fail.
	smallGrace = 3 * time.Second
	smallKey   = "small"

	// A machine counts as quiet once no small request has taken quietFactor times their median for
	// quietPeriod. After quietTries periods, the measurement begins anyway.
	quietPeriod = 5 * time.Second
	quietFactor = 8
	quietTries  = 4
)

// pressureBench restarts one cluster on a copy of the same data for each measurement, so that the
// peak memory of a process belongs to one load.
type pressureBench struct {
	*boundsCluster
	settings settings
	args     [][]string // of each process, without a memory limit
}

// measurePressures measures rows at each limit and crowd. It returns an error if none can run.
func (b *boundsRun) measurePressures(ctx context.Context, s settings, rows []string) error {
	// Small files make the data quick to copy.
	const filling, measuring = "--log-segment-bytes=4MiB", "--reserve-bytes=1MiB"
	s.kvdFlags = strings.Join([]string{filling, measuring, s.kvdFlags}, " ")
	c, err := startBounds(ctx, s, "kvd")
	if err != nil {
		return err
	}
	defer c.close()
	m := &pressureBench{boundsCluster: c, settings: s}
	if err := m.fill(ctx, rows); err != nil {
		return err
	}
	c.stop()
	for _, p := range c.processes().processes {
		m.args = append(m.args, slices.DeleteFunc(p.args, func(arg string) bool { return arg == filling }))
		if err := os.Rename(filepath.Join(s.dir, p.name), filepath.Join(s.dir, p.name+".filled")); err != nil {
			return err
		}
	}
	for _, limit := range s.limits {
		alone, err := m.measure(ctx, limit, pressureOrder{})
		if err = cmp.Or(err, alone.ended); err != nil {
			return fmt.Errorf("small requests alone: %w", err)
		}
		for _, crowd := range s.crowds {
			for _, row := range rows {
				order := pressureOrder{Loads: []string{row}, Crowd: crowd, Scale: s.scale}
				if row == rowAll {
					order.Loads = pressureNames()
				} else if s.tables != "" && crowd > 1 {
					continue // the published table multiplies only the combined load
				}
				beside, err := m.measure(ctx, limit, order)
				b.record(ctx, pressureResult(fmt.Sprintf("%s ×%d at %s", row, crowd, kv.FormatBytes(limit)), limit, alone, beside), cmp.Or(err, beside.check(limit)))
			}
		}
	}
	return nil
}

// fill writes the data that the rows read.
func (m *pressureBench) fill(ctx context.Context, rows []string) error {
	needs := func(loads ...string) bool {
		return slices.ContainsFunc(rows, func(row string) bool { return row == rowAll || slices.Contains(loads, row) })
	}
	value := make([]byte, scaled(largeValueBytes, m.settings.scale))
	rand.Read(value)
	if _, err := m.kvd().client.Put(ctx, []byte(largeKey), value); err != nil {
		return err
	}
	if needs("listings", "watches") {
		if err := m.pool.fill(ctx, 0, scaled(listedObjects, m.settings.scale), objectBytes); err != nil {
			return err
		}
	}
	if !needs("observers") {
		return nil
	}
	var leaders []clientv3.Op
	for i := range scaled(observedPerCrowd, m.settings.scale) * slices.Max(m.settings.crowds) {
		leaders = append(leaders, clientv3.OpPut(electionName(i)+"/1", "leader"))
	}
	return m.pool.apply(ctx, leaders)
}

// restart starts the nodes on a copy of the filled data.
func (m *pressureBench) restart(ctx context.Context, limit int64) error {
	for i, p := range m.processes().processes {
		dir := filepath.Join(m.dir, p.name)
		if err := cmp.Or(os.RemoveAll(dir), copyData(dir+".filled", dir)); err != nil {
			return err
		}
		p.args = append(slices.Clone(m.args[i]), "--memory-limit", kv.FormatBytes(limit))
	}
	writeBack()
	return m.kvd().connect(ctx)
}

// copyData copies a data directory. It links the engine's tables and blob files, which never change.
func copyData(from, to string) error {
	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		target := to + strings.TrimPrefix(path, from)
		switch ext := filepath.Ext(path); {
		case err != nil:
			return err
		case e.IsDir():
			return os.Mkdir(target, 0o700)
		case ext == ".sst" || ext == ".blob":
			return os.Link(path, target)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, data, 0o600)
	})
}

// pressureFigures holds the results of one measurement.
type pressureFigures struct {
	peaks      []int64   // resident bytes of the leader, the loaded follower and the other follower
	puts, gets []float64 // latencies in ms, ascending; +Inf for a request that failed
	tallies    map[string]*tally
	took       time.Duration
	ended      error // a process was killed or crashed
}

// check returns an error if a process exited, or if a node exceeded its memory limit by too much.
func (f pressureFigures) check(limit int64) error {
	for _, peak := range f.peaks {
		if float64(peak) > memoryFactorMax*float64(limit) {
			return errors.Join(fmt.Errorf("a node used %d MiB, more than %v times its limit", peak>>20, memoryFactorMax), f.ended)
		}
	}
	return f.ended
}

// measure sends small requests beside the loads of an order, which may have none.
func (m *pressureBench) measure(ctx context.Context, limit int64, order pressureOrder) (f pressureFigures, err error) {
	defer m.kill()
	if err := m.restart(ctx, limit); err != nil {
		return f, err
	}
	follower, err := m.follower(ctx)
	if err != nil {
		return f, err
	}
	order.Target, order.Endpoint = m.kvd().members[follower].Address, m.etcdEndpoints()[follower]
	etcdClient, err := openEtcd([]string{order.Endpoint}, nil)
	if err != nil {
		return f, err
	}
	defer etcdClient.Close()
	small := smallRequests(m.kvd(), etcdClient)
	for _, send := range small {
		if err := retry(ctx, "a first small request", func(ctx context.Context) error { return send(ctx, 0) }); err != nil {
			return f, err
		}
	}

	quiet := awaitQuiet(ctx, time.Duration(float64(quietPeriod)*min(m.settings.scale, 1)), small)
	processes := m.processes().processes
	g := newGuard(ctx)
	g.watch(killFactor*limit, processes...)
	load := generators{newest: map[string]*tally{}}
	for _, name := range order.Loads {
		p, err := load.start(m.dir, order, name)
		if err != nil {
			return f, errors.Join(err, g.stop())
		}
		defer p.child.Kill()
		g.watch(memoryShare(2), p)
	}
	began, least := time.Now(), time.Duration(m.settings.seconds*float64(time.Second))
	latencies := sendSteadily(g.ctx, smallGrace, func() bool {
		f.took = time.Since(began)
		return f.took < least || m.settings.tables == "" && f.took < pressureStretch*least && load.stalled()
	}, small...)
	if len(order.Loads) == 0 && quiet != nil {
		latencies = quiet // a stall in the last period would flatter every ratio
	}
	f.tallies, f.ended = load.tallies(), g.stop()
	for _, i := range []int{follower + nodes - 1, follower, follower + 1} {
		f.peaks = append(f.peaks, g.peaks[processes[i%nodes].name])
	}
	f.puts = slices.Sorted(slices.Values(slices.Concat(latencies[:2]...)))
	f.gets = slices.Sorted(slices.Values(slices.Concat(latencies[2:]...)))
	return f, nil
}

// awaitQuiet sends small requests until the effects of the restart have passed, which would
// otherwise be attributed to the load, or flatter every ratio if they raised the p99 alone. For
// example, a virtual machine returns the memory of the previous nodes to its host over several
// seconds, and its disk stalls meanwhile. It returns the latencies of the quiet period, if any.
func awaitQuiet(ctx context.Context, period time.Duration, small []requestFunc) [][]float64 {
	for range quietTries {
		end := time.Now().Add(period)
		latencies := sendSteadily(ctx, smallGrace, func() bool { return time.Now().Before(end) }, small...)
		all := slices.Concat(latencies...)
		if slices.Sort(all); len(all) > 0 && all[len(all)-1] < quietFactor*quantile(all, 0.5) {
			return latencies
		}
	}
	return nil
}

// requestFunc sends the nth request of a series.
type requestFunc func(ctx context.Context, n int) error

// smallRequests returns a put by each client library, then a get by each.
func smallRequests(s *kvdSide, etcdClient *clientv3.Client) []requestFunc {
	native, value := s.target(spaceHash1), make([]byte, 100)
	return []requestFunc{
		func(ctx context.Context, _ int) error { return native.Put(ctx, []byte(smallKey), value) },
		func(ctx context.Context, _ int) error {
			_, err := etcdClient.Put(ctx, smallKey, string(value))
			return err
		},
		func(ctx context.Context, _ int) error {
			_, err := native.Get(ctx, []byte(smallKey))
			return err
		},
		func(ctx context.Context, n int) error {
			// A follower passes a listing to the leader in another way than a get of one key.
			_, err := etcdClient.Get(ctx, smallKey, []clientv3.OpOption{clientv3.WithPrefix()}[:n%2]...)
			return err
		},
	}
}

// sendSteadily begins one request of each series every smallEvery, however many are in flight. It
// returns the latencies of each series in ms, +Inf for a request that fails or outlasts the last
// start by grace.
func sendSteadily(ctx context.Context, grace time.Duration, more func() bool, series ...requestFunc) [][]float64 {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	latencies := make([][]float64, len(series))
	var mu sync.Mutex
	var inFlight sync.WaitGroup
	tick := time.NewTicker(smallEvery)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil && more(); n++ {
		began := time.Now()
		for i, send := range series {
			inFlight.Go(func() {
				took := math.Inf(1)
				if send(ctx, n) == nil {
					took = time.Since(began).Seconds() * 1e3
				}
				mu.Lock()
				defer mu.Unlock()
				latencies[i] = append(latencies[i], took)
			})
		}
		<-tick.C
	}
	defer time.AfterFunc(grace, cancel).Stop()
	inFlight.Wait()
	return latencies
}

// generators collects the tallies of the running load generators: see pressureMain.
type generators struct {
	mu     sync.Mutex
	newest map[string]*tally
}

// start starts the generator of one of the order's loads.
func (g *generators) start(dir string, order pressureOrder, load string) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	order.Loads = []string{load}
	text, err := json.Marshal(order)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self)
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), pressureVariable+"="+string(text)), attributes(nil)
	p := &process{name: "the generator of " + load, logPath: filepath.Join(dir, "generator-"+load+".log")}
	g.update(map[string]*tally{load: {}})
	// A generator is never ready in the sense of package child, which therefore passes on each line.
	p.child, err = child.Start(cmd, child.Options{Log: p.logPath, Serves: func(line string) bool {
		var tallies map[string]*tally
		if json.Unmarshal([]byte(line), &tallies) == nil {
			g.update(tallies)
		}
		return false
	}})
	return p, err
}

func (g *generators) update(tallies map[string]*tally) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.Copy(g.newest, tallies)
}

func (g *generators) tallies() map[string]*tally {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.newest)
}

// stalled reports whether some load has had no operation completed or rejected permanently.
func (g *generators) stalled() bool {
	for _, t := range g.tallies() {
		if t.Completed+t.Refused == 0 {
			return true
		}
	}
	return false
}

func pressureResult(row string, limit int64, alone, beside pressureFigures) boundsResult {
	r := boundsResult{row: row, loaded: true, tallies: beside.tallies}
	if beside.peaks == nil {
		return r
	}
	r.ratios = append(r.ratios, boundsRatio{
		figure: figureMemory, value: float64(slices.Max(beside.peaks)) / float64(limit),
		detail: fmt.Sprintf("%d, %d, %d MiB in %.0f s", beside.peaks[0]>>20, beside.peaks[1]>>20, beside.peaks[2]>>20, beside.took.Seconds()),
	})
	if beside.ended != nil {
		return r
	}
	p99 := func(t boundsFigure, alone, beside []float64) boundsRatio {
		return compareLatencies(t, quantile(beside, 0.99), quantile(alone, 0.99))
	}
	r.ratios = append(r.ratios, p99(figurePuts, alone.puts, beside.puts), p99(figureGets, alone.gets, beside.gets))
	return r
}
