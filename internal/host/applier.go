package host

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// applier applies committed entries to the engine, in one lane for each event loop. It also flushes
// the engine so that the log can be truncated, and runs garbage collection and placement planning.
type applier struct {
	engine  *mvcc.Engine
	pacing  *pace.Controller
	applied func([]*node.Apply)
	flushed func([]node.Flushed)
	full    func(bool) // notifies the node that the engine rejects or accepts writes
	fail    func(error)
	logger  hclog.Logger
	metrics *applyMetrics

	lanes []*applyLane
	spans sync.RWMutex // held during an apply; exclusively if it may change the spans of replicas
	large sync.Mutex   // held during a large apply, so that the memory of only one is needed

	waiting   atomic.Int32 // lanes that are retrying a transient error
	notifying sync.Mutex   // orders the calls of full

	collects  []*queue[*node.CollectTask] // bounded steps of garbage collection, for each collector
	collected func(*node.CollectTask)

	plans       *queue[*core.PlanTask] // placement planning; own queue, so it never waits for the disk
	planned     func(*core.PlanTask)
	measureDisk func() // called every second

	wanted chan struct{} // signals that an engine flush is wanted; capacity 1
	end    chan struct{}
	group  sync.WaitGroup
}

// startApplier starts the applier's goroutines, with one lane for each event loop.
func startApplier(a *applier, loops int) {
	a.wanted = make(chan struct{}, 1)
	a.end = make(chan struct{})
	a.plans = newQueue[*core.PlanTask]()
	for i := range loops {
		l := newApplyLane(a)
		a.lanes = append(a.lanes, l)
		a.group.Go(func() { a.run(l, i) })
	}
	a.group.Go(a.planner)
	a.group.Go(a.flusher)
	for range sizing.ForCPUs(cgroup.Procs()).Collectors {
		q := newQueue[*node.CollectTask]()
		a.collects = append(a.collects, q)
		a.group.Go(func() { a.collector(q) })
	}
}

// close applies the queued entries and waits for the applier's goroutines to exit.
func (a *applier) close() {
	for _, l := range a.lanes {
		l.work.close()
	}
	for _, q := range a.collects {
		q.close()
	}
	a.plans.close()
	close(a.end) // also interrupts a wait for disk space
	a.group.Wait()
}

func (a *applier) run(l *applyLane, loop int) {
	labelLoop(loop)
	for l.next() {
	}
}

// queued returns the number of applies that wait in the lanes' queues.
func (a *applier) queued() (n int) {
	for _, l := range a.lanes {
		n += l.work.len()
	}
	return n
}

// load returns the size of the committed entries that are queued for the engine or being applied.
func (a *applier) load() (bytes int64) {
	for _, l := range a.lanes {
		bytes += l.work.load() + l.held.Load()
	}
	return bytes
}

// isTransient reports whether an engine error clears once disk space or file descriptors become
// available.
func isTransient(err error) bool {
	k := kv.KindOf(err)
	return k == kv.DiskFull || k == kv.Unavailable
}

// startWaiting records that a lane is retrying a transient engine error. It notifies the node if the
// lane is the first.
func (a *applier) startWaiting(err error) {
	a.notifying.Lock()
	defer a.notifying.Unlock()
	waiting := a.waiting.Add(1)
	if waiting == 1 {
		a.logger.Error("storage engine rejects writes; transferring leaderships and refusing writes until it recovers",
			"error", err)
		a.full(true)
	}
}

// stopWaiting undoes startWaiting. It notifies the node if the lane is the last.
func (a *applier) stopWaiting() {
	a.notifying.Lock()
	defer a.notifying.Unlock()
	waiting := a.waiting.Add(-1)
	if waiting == 0 {
		a.logger.Info("storage engine accepts writes again")
		a.full(false)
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

// collectorRestMax exceeds the time of a step, unless the process was frozen or the disk stalled in it.
const collectorRestMax = 250 * time.Millisecond

// collect queues a step. The steps of one partition go to the same collector.
func (a *applier) collect(t *node.CollectTask) {
	a.collects[uint64(t.Partition())%uint64(len(a.collects))].put(t)
}

// collector deletes old versions in bounded steps. It pauses after each step for as long as the
// step took, so it uses at most half a CPU, unless collection is behind.
func (a *applier) collector(q *queue[*node.CollectTask]) {
	for {
		tasks, ok := q.take(nil)
		if !ok {
			return
		}
		for _, t := range tasks {
			begun := time.Now()
			t.Run(a.engine)
			rest := min(time.Since(begun), collectorRestMax)
			if t.Behind() {
				rest = 0
			}
			a.collected(t)
			select {
			case <-a.end:
				return
			case <-time.After(rest):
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
		case <-cadence.Next(pollInterval):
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
		s.seen = now
		if kind != s.kind {
			s.kind = kind
			s.logger.Error("storage engine unhealthy", "error", err)
		}
	}
}
