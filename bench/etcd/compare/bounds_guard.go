package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/load/machine"
	"github.com/kvd-db/kvd/kv"
)

const (
	// killFactor is the multiple of its memory limit at which a node is killed.
	killFactor = 3
	// guardEvery lets a process that allocates gigabytes a second overshoot by about 100 MiB.
	guardEvery = 50 * time.Millisecond
)

// memoryShare is one part in n of the machine's memory.
func memoryShare(n uint64) int64 { return int64(machine.ReadHardware().MemoryBytes / n) }

// guard records the peak memory of processes, and kills one that takes too much, so that the
// machine survives a build without bounds.
type guard struct {
	ctx    context.Context // ends when a process is killed or ends; the cause says why
	cancel context.CancelCauseFunc
	group  sync.WaitGroup

	mu    sync.Mutex
	peaks map[string]int64 // bytes, by the name of the process
}

func newGuard(ctx context.Context) *guard {
	g := &guard{peaks: map[string]int64{}}
	g.ctx, g.cancel = context.WithCancelCause(ctx)
	return g
}

// watch guards running processes until stop. Each may take bytesMax.
func (g *guard) watch(bytesMax int64, processes ...*process) {
	for _, p := range processes {
		g.group.Go(func() {
			for g.check(p, bytesMax); g.ctx.Err() == nil; g.check(p, bytesMax) {
				pause(g.ctx, guardEvery)
			}
		})
	}
}

func (g *guard) check(p *process, bytesMax int64) {
	if !p.child.Running() {
		g.cancel(fmt.Errorf("%s has exited: %s", p.name, lastLine(p.logPath)))
		return
	}
	peak, _ := machine.PeakResidentBytes(p.pid()) // a process that is just ending has none
	g.mu.Lock()
	g.peaks[p.name] = max(g.peaks[p.name], int64(peak))
	g.mu.Unlock()
	if int64(peak) > bytesMax {
		g.cancel(fmt.Errorf("%s was killed above %s", p.name, kv.FormatBytes(bytesMax>>20<<20)))
		p.child.Kill()
	}
}

// stop returns why a process ended while it was guarded, or nil. peaks is final afterwards.
func (g *guard) stop() error {
	cause := context.Cause(g.ctx)
	g.cancel(nil)
	g.group.Wait()
	return cause
}
