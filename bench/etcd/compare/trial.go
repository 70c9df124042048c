package main

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
)

// trial measures one turn of a contender, for a point that has no workload in package load.
type trial func(ctx context.Context, v *trialRun) (figures, error)

// trialRun holds the parameters of one turn of a trial.
type trialRun struct {
	*benchmark
	point   point
	side    etcdAPISide
	target  *etcdPool
	objects int           // number of objects to use, after scaling
	length  time.Duration // duration of timed measurements
}

// runTrial runs one turn of the point's trial for a contender.
func (d *benchmark) runTrial(ctx context.Context, p point, c contender) (figures, error) {
	s, t, err := d.turn(ctx, c)
	if err != nil {
		return figures{}, err
	}
	v := &trialRun{
		benchmark: d, point: p, side: s.(etcdAPISide), target: t.(*etcdPool), objects: d.scaled(p.objects),
		length: time.Duration(d.seconds * float64(time.Second)),
	}
	if err := v.target.prepare(ctx); err != nil {
		return figures{}, err
	}
	if err := d.awaitIdle(ctx); err != nil {
		return figures{}, err
	}
	return p.trial(ctx, v)
}

// scaled applies -scale to a number of objects.
func (d *benchmark) scaled(objects int) int { return max(1, int(float64(objects)*d.scale)) }

// measureDedicated measures a point on dedicated clusters and then removes them, so that its large
// data set does not affect other points.
func (d *benchmark) measureDedicated(ctx context.Context, p point) outcome {
	for _, s := range d.order {
		s.processes().suspend()
	}
	own := &benchmark{settings: d.settings, out: d.out, loaded: map[string]time.Time{}, errors: d.errors, etcds: connections{}}
	own.dir = filepath.Join(d.dir, p.name)
	if err := os.Mkdir(own.dir, 0o755); err != nil {
		return outcome{point: p, failure: err}
	}
	if !d.keep {
		defer os.RemoveAll(own.dir)
	}
	defer own.stop()
	return own.measure(ctx, p)
}

// unknown returns figures in which every metric is NaN.
func unknown() (f figures) {
	for m := range f {
		f[m] = math.NaN()
	}
	return f
}

// serverCPU returns the total CPU time that the cluster's servers have used so far.
func serverCPU(c *cluster) (sum time.Duration, err error) {
	for _, server := range c.processes {
		p, err := machine.ReadProcess(server.pid())
		if err != nil {
			return 0, err
		}
		sum += p.CPU + p.ReapedCPU
		if server.family {
			for _, x := range machine.Processes() {
				if x.Parent == server.pid() {
					sum += x.CPU
				}
			}
		}
	}
	return sum, nil
}

// cpuDuring returns the CPU time that the cluster's servers use during a call.
func cpuDuring(c *cluster, call func() error) (time.Duration, error) {
	before, err := serverCPU(c)
	if err == nil {
		err = call()
	}
	if err != nil {
		return 0, err
	}
	after, err := serverCPU(c)
	return after - before, err
}
