package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/internal/overtake"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/node"
)

// applier applies committed entries to the engine. Everything that is queued while one batch runs
// becomes the next batch. It also flushes the engine so that the log can be truncated, and runs
// garbage collection and placement planning.
type applier struct {
	engine  *mvcc.Engine
	work    *queue[*node.Apply]
	applied func([]*node.Apply)
	flushed func([]node.Flushed)
	full    func(bool) // notifies the node that the engine rejects or accepts writes
	fail    func(error)
	logger  hclog.Logger
	metrics *applyMetrics

	line overtake.Line[*node.Apply]
	held atomic.Int64 // size of the applies queued in line

	collects  *queue[*node.CollectTask] // bounded steps of garbage collection
	collected func(*node.CollectTask)

	plans       *queue[*core.PlanTask] // placement planning; own queue, so it never waits for the disk
	planned     func(*core.PlanTask)
	measureDisk func() // called every second

	waits  atomic.Bool   // retrying a transient error; the node was notified
	wanted chan struct{} // signals that an engine flush is wanted; capacity 1
	end    chan struct{}
	group  sync.WaitGroup
}

// applyBytesMax limits the size of a batch, and thus how much is applied before the node is
// notified. A single larger run of entries is still applied as one batch.
//
// Raft commits nothing more for a partition whose unapplied entries are at their limit, so under
// overload its writes stand still for a whole batch. A MiB of small keys takes about 0.1 s.
const applyBytesMax = 1 << 20

func startApplier(a *applier) {
	a.work = newSizedQueue((*node.Apply).Bytes, applyBytesMax)
	a.line = overtake.Line[*node.Apply]{Classify: classifyApply, Size: (*node.Apply).Bytes}
	a.wanted, a.end = make(chan struct{}, 1), make(chan struct{})
	a.collects = newQueue[*node.CollectTask]()
	a.plans = newQueue[*core.PlanTask]()
	a.group.Go(a.run)
	a.group.Go(a.planner)
	a.group.Go(a.flusher)
	a.group.Go(a.collector)
}

// close applies the queued entries and waits for the applier's goroutines to exit.
func (a *applier) close() {
	a.work.close()
	a.collects.close()
	a.plans.close()
	close(a.end) // also interrupts a wait for disk space
	a.group.Wait()
}

func (a *applier) run() {
	for {
		work, ok := a.work.take(nil)
		if !ok || !a.apply(a.admit(work), nil) || !a.applyLarge() {
			return
		}
	}
}

// apply runs applies and reports them to the event loops. It returns false if the applier must
// stop.
func (a *applier) apply(work []*node.Apply, pause func()) bool {
	if len(work) == 0 {
		return true
	}
	begun := time.Now()
	if err := node.RunAppliesInSteps(a.engine, work, a.wait, pause); err != nil {
		if !a.ended() { // an error during shutdown is harmless: the next start replays the log
			a.fail(err)
		}
		return false
	}
	if a.waits.Swap(false) {
		a.logger.Info("storage engine accepts writes again")
		a.full(false)
	}
	a.metrics.ran(len(work), time.Since(begun))
	a.applied(work)
	return true
}

// isTransient reports whether an engine error clears once disk space or file descriptors become
// available.
func isTransient(err error) bool {
	k := kv.KindOf(err)
	return k == kv.DiskFull || k == kv.Unavailable
}

// wait handles a transient engine error. It notifies the node the first time, pauses, and reports
// whether to retry. It returns false once the applier is closed.
func (a *applier) wait(err error) bool {
	if !a.waits.Swap(true) {
		a.logger.Error("storage engine rejects writes; transferring leaderships and refusing writes until it recovers", "error", err)
		a.full(true)
	}
	select {
	case <-a.end:
		return false
	case <-time.After(fullRetry):
		return true
	}
}

func (a *applier) ended() bool {
	select {
	case <-a.end:
		return true
	default:
		return false
	}
}

// collector deletes old versions in bounded steps. It pauses after each step for as long as the
// step took, so it uses at most half a CPU.
func (a *applier) collector() {
	for {
		tasks, ok := a.collects.take(nil)
		if !ok {
			return
		}
		for _, t := range tasks {
			begun := time.Now()
			t.Run(a.engine)
			a.collected(t)
			select {
			case <-a.end:
				return
			case <-time.After(time.Since(begun)):
			}
		}
	}
}

// planner computes placement plans while this node leads the core.
func (a *applier) planner() {
	for {
		tasks, ok := a.plans.take(nil)
		if !ok {
			return
		}
		for _, t := range tasks {
			t.Run()
			a.planned(t)
		}
	}
}

// flush requests a background flush of the engine.
func (a *applier) flush() {
	select {
	case a.wanted <- struct{}{}:
	default:
	}
}

// flusher flushes the engine on request. After every flush, including those that the engine starts
// by itself, it tells the node how far the log may be truncated.
func (a *applier) flusher() {
	const pollInterval = time.Second
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	known, healthLogger := int64(-1), healthLog{logger: a.logger}
	for {
		asked := false
		select {
		case <-a.end:
			return
		case <-a.wanted:
			asked = true
			if err := a.engine.Flush(); err != nil && !isTransient(err) { // healthLogger logs transient errors
				a.logger.Error("failed to flush the storage engine", "error", err)
			}
		case <-tick.C:
			a.measureDisk()
		}
		if !a.usable() {
			return
		}
		healthLogger.note(time.Now(), a.engine.Health())
		if n := a.engine.Flushes(); asked || n != known {
			known = n
			a.reportFlushed()
		}
	}
}

func (a *applier) reportFlushed() {
	var list []node.Flushed
	err := a.engine.FlushedReplicaStates(func(p kv.PartitionID, applied kv.LogIndex, _ kv.Term) {
		list = append(list, node.Flushed{Partition: p, Applied: applied})
	})
	if err != nil {
		a.fail(err) // it is unknown how far any replica's state is durable
		return
	}
	a.flushed(list)
}

// usable reports whether the engine can still be used. After a disk failure it fails the node,
// because later writes cannot be trusted (rule 57). A full disk and a lack of file descriptors are
// transient, and corruption affects only the damaged replicas.
func (a *applier) usable() bool {
	err := a.engine.FlushFailed()
	if err == nil || isTransient(err) || kv.KindOf(err) == kv.Corruption {
		return true
	}
	a.fail(err)
	return false
}

// healthLog logs an engine error once per error kind, and logs again when the engine has recovered.
// An intermittent error is logged only once.
type healthLog struct {
	logger hclog.Logger
	kind   kv.Kind // 0 if the engine is healthy
	seen   time.Time
}

// recoveredAfter is how long the engine must be free of errors to count as healthy again.
const recoveredAfter = 5 * time.Second

func (s *healthLog) note(now time.Time, err error) {
	switch kind := kv.KindOf(err); {
	case err == nil && s.kind != 0 && now.Sub(s.seen) >= recoveredAfter:
		s.logger.Info("storage engine healthy again", "was", s.kind)
		s.kind = 0
	case err != nil:
		if s.seen = now; kind != s.kind {
			s.kind = kind
			s.logger.Error("storage engine unhealthy", "error", err)
		}
	}
}
