package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
)

const (
	scalingSeconds = 8
	scalingNodes   = 9 // the largest cluster
	workersPerNode = 32
	scalingBuckets = 18 // divides evenly among 3, 6 and 9 nodes
	scalingSpace   = "scaling"
	idleWindow     = 4 * time.Second
)

// scalingRows names the parts of -scaling, each of which saves one file per round.
var scalingRows = []string{"kvd", "etcd", "grow", "shrink"}

// scalingResult is one round of one part.
type scalingResult struct {
	Quota   float64
	Sizes   []sizeResult `json:",omitempty"`
	Growth  *growResult  `json:",omitempty"`
	Removal *growResult  `json:",omitempty"`
}

// sizeResult is one workload on one cluster.
type sizeResult struct {
	Side, Workload  string
	Nodes, Failures int
	Rate            float64 // operations per second
	Idle, Busy      float64 // CPUs that a node used, without and with the workload
}

func (s *settings) scalingFlags(f *flag.FlagSet) {
	f.StringVar(&s.scaling, "scaling", "", "mode: measure how throughput follows the number of nodes; needs Linux and root. Rounds are saved in `DIR`, and only missing ones are measured. "+
		"-rows selects among "+strings.Join(scalingRows, ",")+", and -keep also prints the cluster's events")
	f.IntVar(&s.hot, "hot", 6, "with -scaling: the initial number of partitions in the tenth of the keys that has all the load")
	f.IntVar(&s.workers, "workers", 144, "with -scaling: the number of workers while the cluster grows and shrinks")
	f.Float64Var(&s.quota, "quota", 0.1125, "with -scaling: the CPUs that each node may use; twelve nodes and their clients run at once. With -overload, each side has its own default")
}

// runScaling implements -scaling. It measures the rounds that are not saved yet, and reports on all.
func runScaling(ctx context.Context, s settings, out io.Writer) error {
	if i := slices.IndexFunc(s.rows, func(row string) bool { return !slices.Contains(scalingRows, row) }); i >= 0 {
		return fmt.Errorf("-rows: unknown part %q; the parts are %s", s.rows[i], strings.Join(scalingRows, ","))
	}
	if err := os.MkdirAll(s.scaling, 0o755); err != nil {
		return err
	}
	var all scalingResults
	for round := 1; round <= s.rounds; round++ {
		for _, row := range scalingRows {
			file := filepath.Join(s.scaling, fmt.Sprintf("%s-%d.json", row, round))
			data, err := os.ReadFile(file)
			if errors.Is(err, fs.ErrNotExist) {
				if !s.measures(row) {
					continue
				}
				fmt.Fprintf(out, "round %d of %s\n", round, row)
				if data, err = measureScaling(ctx, s, row, out); err == nil {
					err = writeFile(file, string(data))
				}
			}
			var r scalingResult
			if err == nil {
				err = json.Unmarshal(data, &r)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			if r.Growth != nil && len(r.Growth.Control) == 0 {
				return fmt.Errorf("%s was measured without a control cluster: delete it, or use another directory", file)
			}
			if all = append(all, r); r.Quota != s.quota {
				return fmt.Errorf("%s was measured with -quota %v: pass that, or use another directory", file, r.Quota)
			}
		}
	}
	all.report(out)
	return nil
}

// measureScaling runs one round of a part, and returns its scalingResult as JSON.
func measureScaling(ctx context.Context, s settings, row string, out io.Writer) (_ []byte, err error) {
	if s.groups, err = openGroups(); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.groups.close()) }()
	r := scalingResult{Quota: s.quota}
	switch row {
	case "grow":
		r.Growth, err = measureSkewed(ctx, s, out, nodes, (*growRun).phases)
	case "shrink":
		r.Removal, err = measureSkewed(ctx, s, out, scalingNodes, (*growRun).shrinkPhases)
	case "etcd":
		err = r.measureSizes(ctx, s, row, out, 3, 5)
	default:
		if err = r.measureSizes(ctx, s, row, out, nodes, scalingNodes); err == nil {
			err = r.measureSizes(ctx, s, row, out, 6)
		}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(r)
}

// confine gives each process its CPU quota, if the mode has quotas.
func (s settings) confine(processes []*process) (err error) {
	for _, p := range processes {
		if s.groups != nil && err == nil {
			err = s.groups.confine(p, s.quota)
		}
	}
	return err
}

// limited is a cluster whose servers have CPU quotas.
type limited struct {
	side
	settings settings
}

func startLimited(ctx context.Context, s settings, name string, size int) (c limited, err error) {
	if s.dir, err = os.MkdirTemp(s.dir, fmt.Sprint(name, size, "-")); err != nil {
		return c, err
	}
	s.network = &network{size: size}
	c.settings = s
	c.side, err = startSide(ctx, s, name, io.Discard)
	return c, err
}

func (c limited) close() {
	if c.stop(); !c.settings.keep {
		_ = os.RemoveAll(c.settings.dir) // tried again at the end of the run
	}
}

// unlimited lifts the quotas during a call that loads or checks data.
func (c limited) unlimited(ctx context.Context, call func(context.Context) error) error {
	return errors.Join(c.setQuota(0), c.bounded(ctx, call), c.setQuota(c.settings.quota))
}

// setQuota limits each server to a number of CPUs. 0 removes the limit.
func (c limited) setQuota(cpus float64) (err error) {
	for _, p := range c.processes().processes {
		err = errors.Join(err, c.settings.groups.limit(p.group, cpus))
	}
	return err
}

// bounded runs a call that loads or checks data, with a timeout.
func (limited) bounded(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*settleMax) // such a call takes seconds
	defer cancel()
	return call(ctx)
}

// cpus returns the mean number of CPUs that a server uses during the next window.
func (c limited) cpus(ctx context.Context, window time.Duration) (float64, error) {
	used, err := cpuDuring(c.processes(), func() error { pause(ctx, window); return ctx.Err() })
	return used.Seconds() / window.Seconds() / float64(len(c.processes().processes)), err
}

// measureSizes measures clusters side by side. The speed of a shared CPU can halve from one minute to
// the next, which then leaves their ratio unchanged. They take each step together, so that no cluster
// runs without its quota while another is measured.
func (r *scalingResult) measureSizes(ctx context.Context, s settings, side string, out io.Writer, sizes ...int) error {
	var clusters []limited
	for _, size := range sizes {
		c, err := startLimited(ctx, s, side, size)
		if err != nil {
			return err
		}
		defer c.close()
		if k, ok := c.side.(*kvdSide); ok {
			if err := k.client.Admin().CreateKeyspace(ctx, scalingSpace, client.ByHash(scalingBuckets)); err != nil {
				return err
			}
		}
		clusters = append(clusters, c)
	}
	var err error
	step := func(do func(ctx context.Context, i int) error) {
		if err == nil {
			err = inParallel(ctx, len(sizes), len(sizes), do)
		}
	}
	results, loads := make([]sizeResult, len(sizes)), make([]entrant, len(sizes))
	pause(ctx, idleWindow/2) // for the elections of the new partitions
	step(func(ctx context.Context, i int) (err error) {
		results[i] = sizeResult{Side: side, Nodes: sizes[i]}
		results[i].Idle, err = clusters[i].cpus(ctx, idleWindow)
		return err
	})
	for _, w := range scalingWorkloads {
		if w.native && side != "kvd" {
			continue
		}
		// Placement takes a lifted quota for added capacity, and its moves would disturb the next
		// workload. Only the last workload has too much data to load and check within the quota.
		handleData := limited.bounded
		if w.native {
			handleData = limited.unlimited
		}
		step(func(ctx context.Context, i int) error {
			return handleData(clusters[i], ctx, func(ctx context.Context) (err error) {
				loads[i], err = w.prepare(ctx, clusters[i].side, sizes[i])
				return err
			})
		})
		step(func(ctx context.Context, i int) error { return results[i].measure(ctx, clusters[i], loads[i]) })
		step(func(ctx context.Context, i int) error { return handleData(clusters[i], ctx, loads[i].check) })
		if err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
		for _, x := range results {
			x.Workload = w.name
			r.Sizes = append(r.Sizes, x)
			fmt.Fprintf(out, "  %s on %d nodes: %s per second, %.3f CPUs per node, %d failures\n", w.name, x.Nodes, format(x.Rate), x.Busy, x.Failures)
		}
	}
	return nil
}

func (x *sizeResult) measure(ctx context.Context, c limited, e entrant) (err error) {
	window, ended := time.Duration(c.settings.seconds*float64(time.Second)), make(chan turnCounts)
	go func() { ended <- e.run(ctx, 0, window) }()
	pause(ctx, window/3) // the entrant's warm-up
	x.Busy, err = c.cpus(ctx, window)
	t := <-ended
	x.Rate, x.Failures = t.rate, t.failures
	return errors.Join(err, t.corruption)
}
