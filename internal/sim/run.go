package sim

import (
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// Config describes a run.
type Config struct {
	Seed     uint64
	Scenario *Scenario
	Duration time.Duration // length of the fault phase; 0 means the scenario's default
	Nodes    int           // 0 means the scenario's default
	LoopsMax int           // event loops per process; 0 means the scenario's default
	Workload string        // if set, replaces the scenario's workload mix
	Trace    io.Writer     // if set, receives a line for each event
	story    []topic       // the topics of Result.Story
	mutant   string        // the planted bug that the command has enabled, for the report
}

// Result is the outcome of a run. It depends only on the Config.
type Result struct {
	Digest    uint64 // hash of all events and messages
	Simulated time.Duration
	Events    uint64
	Ops       int
	Counts    map[string]int
	Violation *Violation // nil if all checks passed
	Story     []string   // relevant events that preceded the violation
	reached   reached
}

// Run simulates one seed. It must not be called concurrently, because it replaces
// crypto/rand.Reader (see entropy.go).
func Run(c Config) (*Result, error) {
	if c.Scenario == nil {
		return nil, kv.Errorf(kv.Invalid, "no scenario is named: choose one of %s", strings.Join(Names(), ", "))
	}
	cfg := *c.Scenario
	if cfg.Disk.interleaved && !interleave.Enabled {
		return nil, kv.Errorf(kv.Invalid, "scenario %q needs a build with the tag invariants: run `test/checkers/interleavings.sh`", cfg.Name)
	}
	if c.Nodes != 0 {
		cfg.Nodes = c.Nodes
	}
	if c.LoopsMax != 0 {
		cfg.LoopsMax = c.LoopsMax
	}
	if c.Workload != "" {
		if workloads[c.Workload] == nil {
			return nil, kv.Errorf(kv.Invalid, "workload %q is not known", c.Workload)
		}
		cfg.Load.Mix = []Share{{c.Workload, 1}}
	}
	if c.Duration != 0 {
		cfg.Duration = c.Duration
	}
	if cfg.Script.Play != nil {
		return &Result{Violation: cfg.Script.Play(), Counts: map[string]int{}}, nil
	}
	cfg.seed = c.Seed
	w := newWorld(&cfg, c)
	restore := seedEntropy(c.Seed)
	defer restore()
	w.live()
	w.close()
	r := &Result{
		Digest: w.trace.digest, Simulated: time.Duration(w.now), Events: w.ran, Ops: len(w.hist.ops.Ops),
		Counts: w.hist.counts, Violation: w.phase.broken,
		Story: w.trace.story(), reached: w.hist.reached,
	}
	return r, w.trace.flush()
}

func newWorld(cfg *Scenario, c Config) *World {
	sched := newScheduler(c.Seed)
	w := &World{scheduler: sched, cfg: cfg, trace: newTrace(sched), hist: newHistory(), logs: logs{}}
	w.traps = traps{
		replicas: map[member]kv.ReplicaID{}, flipped: map[kv.NodeID]bool{}, byEvent: map[string]bool{},
		refusals: map[refusal][]ns{}, copies: map[member]copies{},
	}
	w.gaps.reset()
	if c.Trace != nil {
		w.trace.writeTo(c.Trace)
	}
	for _, p := range c.story {
		w.trace.remember(p)
	}
	return w
}

// live executes a whole run: it forms the cluster, injects faults under load, lets some of them
// last if the scenario says so, ends the faults, and runs all checks. A panic in a node is reported
// as a violation. The order of the checks matters: the cluster first heals and settles, so that its
// replicas can be compared, and the history is then judged against their contents.
func (w *World) live() {
	defer func() {
		if r := recover(); r != nil {
			w.violate("no panics", "", "%v\n%s", r, stack())
		}
	}()
	if operate := w.cfg.Script.operate; operate != nil {
		newSite(w).operate(operate)
		return
	}
	w.form()
	if w.phase.broken != nil {
		return
	}
	w.beginFaults()
	w.run(w.phase.endOf)
	w.judgeGaps()
	w.endure()
	if w.phase.broken != nil {
		return
	}
	w.endFaults()
	w.heal()
	w.traps.divergence.converged()
	w.settle()
	w.settleRevisioned()
	w.upgraded()
	w.settleExpiring()
	w.settleDrops()
	w.direct()
	w.spaces.merging.settle()
	w.placed()
	w.drained()
	w.resolved()
	w.repaired()
	w.heard()
	w.replicasEqual()
	w.judge()
	w.judgeRevisioned()
	w.judgeTime()
	w.idle()
}

// beginFaults starts the clients, the faults and the scenario's script.
func (w *World) beginFaults() {
	w.place()
	w.phase.calm = false
	w.net.quiet = false
	w.phase.endOf = w.now + ns(w.cfg.Duration)
	w.flushes()
	w.populate()
	w.injectFaults()
	w.watchLimits()
	w.watchDescriptors()
	if w.cfg.Script.Act != nil {
		w.cfg.Script.Act(w)
	}
}

// stack returns the stack trace of a panic without addresses, which differ between runs.
func stack() string {
	var out []string
	lines := strings.Split(string(debug.Stack()), "\n")
	for i := 0; i+1 < len(lines); i++ {
		if !strings.HasPrefix(lines[i+1], "\t") || !strings.Contains(lines[i], "kvd") {
			continue
		}
		where := strings.TrimSpace(lines[i+1])
		if cut := strings.LastIndex(where, " +"); cut > 0 {
			where = where[:cut]
		}
		fn := lines[i]
		if cut := strings.LastIndex(fn, "("); cut > 0 {
			fn = fn[:cut]
		}
		out = append(out,
			fmt.Sprintf("    %s %s", fn[strings.LastIndex(fn, "/")+1:], where[strings.LastIndex(where, "/")+1:]))
	}
	const framesMax = 14
	return strings.Join(out[:min(len(out), framesMax)], "\n")
}

// close releases the resources of the run.
func (w *World) close() {
	for _, m := range w.machines {
		if m.host != nil {
			m.host.end()
		}
		if p := m.alive(); p != nil {
			p.dead = true
			p.threads.close()
			p.snapshots.close()
			p.endScripts()
			p.abandon()
		}
	}
}

// abandon closes the engine of a dead process, including its interrupted readers. An engine that
// stayed open would leak, and with the build tag invariants, Pebble's finalizers would terminate
// the test binary.
func (p *process) abandon() {
	e := p.applier.engine
	if e == nil {
		return
	}
	p.applier.engine = nil
	defer func() {
		if r := recover(); r != nil {
			p.w.violate("engines close", "", "node %d: %v", p.m.id, r)
		}
	}()
	if err := e.Abandon(); err != nil {
		p.w.violate("engines close", "", "node %d: %v", p.m.id, err)
	}
}

// place fetches the map that attributes writes to partitions for the check of write gaps.
func (w *World) place() {
	c := newClient(w, 0, 0)
	ready := false
	c.refresh("", 0, func(*kv.Error) { ready = true })
	for w.phase.broken == nil && !ready && w.step(w.now+bootMax) {
	}
	w.gaps.place = func(key string) kv.PartitionID {
		if p, ok := c.s.Map.Find(kv.Key(key), false); ok {
			return p.Descriptor.Partition
		}
		return 0
	}
}
