package sim

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

var (
	recoverySeed  = flag.Uint64("recovery-seed", 1, "the first seed of TestRecovery")
	recoverySeeds = flag.Uint64("recovery-seeds", 0, "run TestRecovery on this many seeds of all its scenarios")
)

const (
	recoveryNodes = 4 // one is outside the core, so the core can be older than the partitions
	// A plan is cheap and a recovered cluster is not, so only the most unusual plans are applied.
	plansPerSeed, recoveriesPerSeed = 1000, 10
)

// TestRecovery copies the disks during splits, merges, moves, drops and commits, and recovers
// clusters from some of the copies. Every key must then be readable and writable.
func TestRecovery(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("it simulates many clusters")
	}
	names := []string{"merge-crossing", "merge-drops"}
	if *recoverySeeds > 0 {
		names = append(names, "merge-parallel", "merge-additions", "merging")
	}
	for _, name := range names {
		for seed := *recoverySeed; seed < *recoverySeed+max(*recoverySeeds, 1); seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				defer seedEntropy(seed)()
				moments, rng := recordDisks(t, name, seed), rand.New(rand.NewPCG(seed, 0))
				for _, d := range unusualDisasters(t, rng, moments) {
					if err := d.recoverAndServe(rng.Uint64()); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
}

// survivor is a machine as a power loss would have left it.
type survivor struct {
	image
	id      kv.NodeID
	program program
	store   *recovery.Description
}

func describeMachine(t *testing.T, m *machine) survivor {
	x := survivor{m.image(), m.id, m.program, &recovery.Description{Cluster: 1, Node: m.info(), Version: m.program.store.Reached}}
	for _, o := range m.w.machines {
		x.store.Peers = append(x.store.Peers, o.info())
	}
	if err := x.offline(&machine{id: m.id}, func(s *node.Stopped) error { return s.Describe(x.store) }); err != nil {
		t.Fatal(err)
	}
	return x
}

// recordDisks runs a scenario, and returns all machines at each of many moments.
func recordDisks(t *testing.T, scenario string, seed uint64) (moments [][]survivor) {
	cfg := Find(scenario)
	cfg.Nodes, cfg.Duration, cfg.seed = recoveryNodes, 6*time.Second, seed
	w := newWorld(cfg, Config{Seed: seed})
	defer w.close()
	record := func() {
		var all []survivor
		for _, m := range w.machines {
			all = append(all, describeMachine(t, m))
		}
		moments = append(moments, all)
	}
	w.form()
	w.beginFaults()
	w.every(400*time.Millisecond, w.phase.endOf, record)
	if x := w.spaces.merging; x != nil { // the steps of a merge are too short to be met by chance
		x.filter = func(m *node.Message) bool {
			if (m.Frozen != nil || m.Order != nil && m.Order.Convert != nil) && w.chance(0.1) {
				w.after(w.upTo(5*ms), record)
			}
			return false
		}
	}
	if w.run(w.phase.endOf); w.phase.broken != nil {
		t.Fatal(w.phase.broken)
	}
	return moments
}

// drawSurvivors returns up to three machines of one moment, or two of different moments. Three of
// different moments would be a rollback, in which the older two could outvote the newest.
func drawSurvivors(rng *rand.Rand, moments [][]survivor) (some []survivor) {
	at, order := rng.IntN(len(moments)), rng.Perm(recoveryNodes)
	if rng.IntN(3) > 0 {
		later := at + rng.IntN(len(moments)-at)
		return []survivor{moments[at][order[0]], moments[later][order[1]]}
	}
	for _, i := range order[:1+rng.IntN(3)] {
		some = append(some, moments[at][i])
	}
	return some
}

// disaster is a set of survivors and their plan.
type disaster struct {
	survivors []survivor
	plan      *recovery.Plan
}

// traits classifies the plan's partitions, and their transactions.
func (d disaster) traits() (all []string) {
	for _, p := range d.plan.Partitions {
		for _, x := range d.survivors {
			for _, r := range x.store.Replicas {
				if _, here := p.Descriptor.ReplicaOn(x.id); !here || r.Descriptor.Partition != p.Source {
					continue
				}
				renumbered := p.Source != p.Descriptor.Partition
				all = append(all, fmt.Sprint(p.Action, renumbered, r.Changing, r.Tentative(), len(r.Voters), len(r.Descriptor.Replicas), len(r.Awaits) > 0))
				for _, a := range r.Anchors {
					all = append(all, fmt.Sprint(p.Action, renumbered, d.anchorTrait(a)))
				}
			}
		}
	}
	return all
}

func (d disaster) anchorTrait(a recovery.Anchor) string {
	exists, owner := false, "dropped"
	for _, p := range d.plan.Partitions {
		if exists = exists || p.Descriptor.Partition == a.Partition; p.Descriptor.Span.Contains(a.Key) {
			owner = fmt.Sprint(p.Action.Loses(), cmp.Compare(p.Descriptor.Partition, a.Partition))
		}
	}
	return fmt.Sprint(exists, owner)
}

// unusualDisasters plans many recoveries, and returns those that have the rarest traits.
func unusualDisasters(t *testing.T, rng *rand.Rand, moments [][]survivor) (chosen []disaster) {
	byTrait := map[string][]disaster{}
	for range plansPerSeed {
		survivors := drawSurvivors(rng, moments)
		var stores []*recovery.Description
		for _, x := range survivors {
			stores = append(stores, x.store)
		}
		plan, err := recovery.Make(stores, recovery.ClockMarginDefault)
		if err != nil {
			t.Fatal(err)
		}
		plan.Core.Cluster = 1 // all simulated nodes have this cluster ID
		d := disaster{survivors, plan}
		for _, trait := range d.traits() {
			byTrait[trait] = append(byTrait[trait], d)
		}
	}
	rarestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(len(byTrait[a]), len(byTrait[b])), cmp.Compare(a, b)) }
	var covered []string
	for _, trait := range slices.SortedFunc(maps.Keys(byTrait), rarestFirst) {
		if d := byTrait[trait][0]; len(chosen) < recoveriesPerSeed && !slices.Contains(covered, trait) {
			chosen, covered = append(chosen, d), append(covered, d.traits()...)
		}
	}
	return chosen
}

// offline gives a machine a new copy of the survivor's disks, and opens them for use.
func (x survivor) offline(m *machine, use func(*node.Stopped) error) error {
	m.logFS, m.engineFS, m.incarnation, m.program = x.log.Clone(), mvcc.CrashClone(x.engine), x.incarnation, x.program
	log, groups, err := wal.Open(wal.Options{FS: m.logFS, Dir: logDir, StoreID: storeID + uint64(m.id), SegmentBytes: segmentBytes})
	if err != nil {
		return err
	}
	engine, err := mvcc.Open(mvcc.Options{Dir: stateDir, FS: m.engineFS, CacheBytes: cacheBytes, MemTableBytes: memTable, Deterministic: true})
	if err != nil {
		return err
	}
	return errors.Join(use(&node.Stopped{Node: m.id, Log: log, Groups: groups, Engine: engine}), engine.Abandon(), log.Close())
}

// recoverAndServe recovers a cluster from the survivors, and checks it in a world without faults.
func (d disaster) recoverAndServe(seed uint64) error {
	cfg := base("recovered", "")
	cfg.Nodes, cfg.LoopsMax, cfg.Founders = recoveryNodes, 2, -1 // a recovery clears the founders
	w := newWorld(cfg, Config{Seed: seed})
	defer w.close()
	w.now, w.phase.calm = 20*s, true // later than the recorded moments
	for i := range recoveryNodes {
		w.machines = append(w.machines, newMachine(w, kv.NodeID(i+1)))
		w.machines[i].dead = true
	}
	w.net = newNetwork(w, cfg.Nodes, cfg.Network)
	w.net.quiet = true
	plan := d.plan
	for _, x := range d.survivors {
		if err := x.offline(w.machine(x.id), func(s *node.Stopped) error { return s.Recover(plan, 0) }); err != nil {
			return err
		}
	}
	for _, x := range d.survivors {
		w.machine(x.id).dead = false
		w.machine(x.id).start()
	}
	var actions []string
	for _, p := range plan.Partitions[1:] {
		w.traps.partitions = append(w.traps.partitions, p.Descriptor.Partition)
		actions = append(actions, fmt.Sprintf("%d %q: %s from %d on %v", p.Descriptor.Partition, p.Descriptor.Span.Start, p.Action, p.Source, p.Descriptor.Replicas))
	}
	w.resolved()
	for _, p := range plan.Partitions[1:] {
		if !p.Descriptor.Keyspace.Revisioned() {
			readAndWrite(w, &p.Descriptor)
		}
	}
	if w.phase.broken != nil {
		return fmt.Errorf("%v\n%s", w.phase.broken, strings.Join(actions, "\n"))
	}
	return nil
}

// readAndWrite scans a partition, and then writes to it.
func readAndWrite(w *World, d *kv.Descriptor) {
	c := newClient(w, 0, w.rng.Uint64())
	await := func(what string, start func(then func(*check.Op))) {
		var result *check.Op
		start(func(op *check.Op) { result = op })
		for w.phase.broken == nil && result == nil && w.step(w.now+opTimeoutMax) {
		}
		if result == nil || result.Result != check.Done {
			w.violate("recovered keys serve", "", "partition %d cannot be %s: %+v", d.Partition, what, result)
		}
	}
	put := []kv.Write{{Kind: kv.WritePut, Key: slices.Concat(d.Span.Start, kv.Key{0, 0, 0})}}
	await("read", func(then func(*check.Op)) { c.scan(d.Span, readOpts{timeout: opTimeoutMax}, then) })
	await("written", func(then func(*check.Op)) { c.commit(change{writes: put, timeout: opTimeoutMax}, then) })
}
