package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/internal/load/ycsb"
)

// measureStore measures the peak memory, restart time and compaction stall of a large store
// that has served traffic. The compaction may take minutes.
func measureStore(ctx context.Context, v *trialRun) (f figures, err error) {
	f = unknown()
	if err := v.use(ctx); err != nil {
		return f, err
	}
	if f[residentMiB], err = peakResident(v.side.processes()); err != nil {
		return f, err
	}
	if f[startSeconds], err = v.restart(ctx); err != nil {
		return f, err
	}
	f[stallMS], err = v.stall(ctx)
	return f, err
}

// use lists all objects through each server, and then runs puts for v.length.
func (v *trialRun) use(ctx context.Context) error {
	for i := range nodes {
		if err := (&etcdPool{clients: v.target.clients[i : i+1]}).list(ctx, v.objects, listPage); err != nil {
			return err
		}
	}
	_, err := load.Run(ctx, v.target, load.Options{
		Workload: "put", Workers: v.point.workers, Keys: v.objects, ValueBytes: v.point.valueBytes, SkipLoad: true, Ordered: true, Duration: v.length, Warmup: -1,
	})
	return err
}

// peakResident returns the highest resident memory that any server has had since its start, in MiB.
func peakResident(c *cluster) (most float64, err error) {
	for _, pid := range c.pids() {
		n, err := machine.PeakResidentBytes(pid)
		if err != nil {
			return 0, err
		}
		most = max(most, float64(n)/(1<<20))
	}
	return most, nil
}

// compactionMax bounds a compaction plus the defragmentation of all servers. If it expires, the
// longest put latency so far is reported.
const compactionMax = 5 * time.Minute

// stall returns the longest put latency in ms during a compaction and defragmentation.
func (v *trialRun) stall(ctx context.Context) (float64, error) {
	bounded, cancel := context.WithTimeout(ctx, compactionMax)
	defer cancel()
	puts := startPuts(ctx, v)
	defer puts.stop()
	err := v.compactAndDefragment(bounded)
	if bounded.Err() != nil && ctx.Err() == nil {
		fmt.Fprintf(v.benchmark.out, "  %s: compaction and defragmentation did not finish within %v\n", v.side.processes().side, compactionMax)
		return puts.stop(), nil
	}
	if err != nil {
		return 0, err
	}
	pause(ctx, v.length) // include any deletion that continues in the background
	return puts.stop(), nil
}

// compactAndDefragment compacts the history, and then defragments the servers one at a time.
func (v *trialRun) compactAndDefragment(ctx context.Context) error {
	if err := v.target.prepare(ctx); err != nil {
		return err
	}
	for i, address := range v.side.etcdEndpoints() {
		if _, err := v.target.clients[i].Defragment(ctx, address); err != nil {
			return fmt.Errorf("defragmentation of %s: %w", address, err)
		}
	}
	return nil
}

// steadyPuts runs workers that put continuously, and tracks the longest latency including retries.
type steadyPuts struct {
	cancel  context.CancelFunc
	group   sync.WaitGroup
	longest atomic.Int64 // ns
}

func startPuts(ctx context.Context, v *trialRun) *steadyPuts {
	p := &steadyPuts{}
	ctx, p.cancel = context.WithCancel(ctx)
	for worker := range v.point.workers {
		p.group.Go(func() {
			for i := worker; ctx.Err() == nil; i += v.point.workers {
				key := ycsb.AppendKey(nil, uint64(i%v.objects), ycsb.Ordered)
				value := load.AppendValue(nil, key, load.Stamp{Sequence: uint64(i)}, v.point.valueBytes)
				began := time.Now()
				for v.target.Put(ctx, key, value) != nil && ctx.Err() == nil {
					pause(ctx, putRetryDelay) // etcd fails puts that a defragmentation blocks, so retry
				}
				raise(&p.longest, int64(time.Since(began)))
			}
		})
	}
	return p
}

const putRetryDelay = 10 * time.Millisecond

func raise(a *atomic.Int64, to int64) {
	for old := a.Load(); old < to && !a.CompareAndSwap(old, to); old = a.Load() {
	}
}

// stop stops the workers and returns the longest put latency in ms.
func (p *steadyPuts) stop() float64 {
	p.cancel()
	p.group.Wait()
	return time.Duration(p.longest.Load()).Seconds() * 1e3
}

// restart restarts the servers one at a time, so the others keep serving. It returns the median
// time in seconds from a server's start until it serves a linearizable read.
func (v *trialRun) restart(ctx context.Context) (float64, error) {
	var took []float64
	for i, p := range v.side.processes().processes {
		if err := p.child.Signal(syscall.SIGTERM); err != nil {
			return 0, err
		}
		if _, err := p.child.Wait(stopMax); err != nil {
			return 0, fmt.Errorf("%s did not stop: %w", p.name, err)
		}
		began := time.Now()
		if err := p.start(); err != nil {
			return 0, err
		}
		if _, err := p.waitReady(ctx); err != nil {
			return 0, err
		}
		if err := served(ctx, v.side, i); err != nil {
			return 0, fmt.Errorf("%s after its restart: %w", p.name, err)
		}
		took = append(took, time.Since(began).Seconds())
		if err := resumeSide(ctx, v.side, v.target, v.rest); err != nil {
			return 0, err
		}
	}
	slices.Sort(took)
	return median(took), nil
}

// served waits until a server answers a linearizable read.
func served(ctx context.Context, s etcdAPISide, server int) error {
	address := s.etcdEndpoints()[server]
	c, err := openEtcd([]string{address}, s.etcdTLS())
	if err != nil {
		return err
	}
	defer c.Close()
	deadline := time.Now().Add(startMax)
	for {
		opCtx, cancel := context.WithTimeout(ctx, settleOpMax)
		_, err := c.Get(opCtx, "~", clientv3.WithCountOnly())
		cancel()
		if err == nil || ctx.Err() != nil || time.Now().After(deadline) {
			return err
		}
	}
}
