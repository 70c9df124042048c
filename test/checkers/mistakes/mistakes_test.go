package mistakes

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	firstSeed   = flag.Uint64("seed", 0, "run only this seed, and print its actions")
	seedCount   = flag.Uint64("seeds", 1, "with -seed, run this many consecutive seeds")
	duration    = flag.Duration("duration", 0, "start fresh seeds for this long, or until one has a finding")
	jobs        = flag.Int("jobs", 4, "run this many seeds at once")
	rounds      = flag.Int("rounds", 2, "with -seed or -duration, make and undo mistakes this many times in each seed")
	stepTimeout = flag.Duration("step-timeout", 2*cluster.Patience, "report a finding if a step that takes seconds has not succeeded after this long")
)

// job is a seed and its number of rounds.
type job struct {
	seed   uint64
	rounds int
}

// fixedSeeds run by default. A change to the actions changes what they do.
var fixedSeeds = []job{
	{6, 1},   // a single node runs on an old and on an empty directory, under the follower
	{22, 1},  // a rolled-back member meets only a lagging peer
	{34, 1},  // a member is removed, and is added again on its old store
	{107, 1}, // two of five nodes start without their volumes
	{16, 0},  // a restored majority boots before, around and after a member with old data
	{157, 0}, // the copy of an embedded store returns after it ran alone; later, kvd recover
}

// TestMistakes runs the fixed seeds, or as the flags say. The seeds mostly wait, so their
// concurrency does not depend on the number of CPUs.
func TestMistakes(t *testing.T) {
	binaries := cluster.Build(t)
	fresh, end := 1+rand.Uint64N(1e9), time.Now().Add(*duration)
	var started atomic.Uint64
	next := func() (j job, ok bool) {
		switch i := started.Add(1) - 1; {
		case *firstSeed != 0:
			return job{*firstSeed + i, *rounds}, i < *seedCount
		case *duration != 0:
			return job{fresh + i, *rounds}, time.Now().Before(end) && !t.Failed()
		case i < uint64(len(fixedSeeds)):
			return fixedSeeds[i], true
		}
		return job{}, false
	}
	var workers sync.WaitGroup
	for range *jobs {
		workers.Go(func() {
			for j, ok := next(); ok; j, ok = next() {
				t.Run(fmt.Sprint(j.seed), func(t *testing.T) { newRun(t, binaries, j.seed, j.rounds).play() })
			}
		})
	}
	workers.Wait()
}

// An action is one thing that an operator does. It builds on whatever the round's earlier actions
// have left behind.
type action struct {
	weight   int
	possible func(*run) bool
	do       func(*run)
}

var actions = []action{
	{2, always, (*run).stopSome},
	{3, (*run).anyDown, (*run).startSome},
	{2, always, (*run).changeAddresses},
	{1, always, func(r *run) { r.takeImage(pick(r, r.members())) }},
	{5, always, (*run).bootEmpty},
	{6, (*run).mayRollBack, (*run).bootOld},
	{3, (*run).mayLoseDisk, (*run).bootClone},
	{3, always, (*run).bootForeign},
	{3, isEtcd, (*run).bootRestored},
	{1, func(r *run) bool { return r.movedFromEtcd }, (*run).deleteEtcdFiles},
	{4, undisturbed, (*run).replaceLive},
	{3, func(r *run) bool { return undisturbed(r) && r.mayLoseDisk() }, (*run).replaceFailed},
	{4, func(r *run) bool { return undisturbed(r) && len(r.machines) < 5 }, (*run).grow},
	{4, func(r *run) bool { return r.detour == nil }, (*run).administer},
	{1, always, (*run).useTunnel},
	{2, always, (*run).toggleFollower},
	{1, undisturbed, (*run).takeBackup},
}

func always(*run) bool        { return true }
func isEtcd(r *run) bool      { return r.asEtcd }
func undisturbed(r *run) bool { return !r.disturbed }

func (r *run) play() {
	r.foundCluster()
	for i := range r.rounds {
		r.round = round{}
		for _, m := range r.machines {
			r.ran = append(r.ran, m.own)
		}
		r.reseed(i, 0)
		r.addBoundaries()
		for step := range 2 + r.rng.IntN(3) {
			r.reseed(i, 2+step)
			r.beginMerge(step)
			r.drawAction().do(r)
			r.putWithCLI()
			r.linger()
			r.verifyQuorum()
		}
		r.reseed(i, 1)
		r.undo()
		r.verify()
		r.repair()
		r.verify() // a repair from the wrong replica would lose writes
		r.resumeFollower()
	}
	r.finishBackup()
	if r.ending != abandoned {
		r.reseed(-1, 2)
	}
	switch r.ending {
	case restored:
		r.restoreMajority()
	case recovered:
		r.recoverMinority()
	}
	r.cutPower()
	r.verifyBackups()
}

// reseed gives each step its own random numbers, so that the timing of one step does not change the
// choices of the next.
func (r *run) reseed(round, step int) {
	var key [32]byte
	copy(key[:], fmt.Sprint(r.seed, round, step))
	r.rng = rand.New(rand.NewChaCha8(key))
}

func (r *run) drawAction() action {
	var urn []action
	for _, a := range actions {
		for range a.weight {
			urn = append(urn, a)
		}
	}
	for {
		if a := pick(r, urn); a.possible(r) {
			return a
		}
	}
}

// linger lets the workload run. The longest pause suffices for the cluster to give up on a node.
func (r *run) linger() {
	time.Sleep(pick(r, []time.Duration{0, 300 * time.Millisecond, 2 * time.Second, 3 * time.Second, 7 * time.Second}))
}

func (r *run) oneIn(n int) bool { return r.rng.IntN(n) == 0 }

func pick[T any](r *run, from []T) T { return from[r.rng.IntN(len(from))] }

func (r *run) shuffled(from []*machine) (all []*machine) {
	for _, i := range r.rng.Perm(len(from)) {
		all = append(all, from[i])
	}
	return all
}

// someMembers returns at least one member, and usually one or two.
func (r *run) someMembers() []*machine {
	all := r.shuffled(r.members())
	return all[:min(len(all), pick(r, []int{1, 1, 2, 2, 2, len(all)}))]
}
