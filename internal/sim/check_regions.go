package sim

import (
	"slices"
	"strings"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file checks where leaders are in a cluster across regions, how often they move, and how long
// clients wait (rules Z16 to Z19).

const (
	// placedMax is the time after the last disturbance by which all leaders must be in their place.
	placedMax = 120 * s
	// stayFor is how long they must then stay. It exceeds the cooldown of a leader.
	stayFor = 70 * s
	// firstTimer is the client ID of the first timer.
	firstTimer = 1200
	// localWork bounds the part of a request's latency that does not depend on the distance.
	localWork = 8 * ms
)

// election records that a node became the leader of a partition.
type election struct {
	at        ns
	partition kv.PartitionID
	node      kv.NodeID
}

// regionWatch observes the leaders of a cluster across regions.
type regionWatch struct {
	w         *World
	elections []election
	timers    []*timer
}

func (x *regionWatch) elected(id kv.PartitionID, leader kv.NodeID) {
	if x != nil {
		x.elections = append(x.elections, election{x.w.now, id, leader})
	}
}

// after runs a step of the script, unless the fault phase has ended by then.
func (x *regionWatch) after(d ns, do func()) {
	x.w.after(d, func() {
		if x.w.now < x.w.phase.endOf {
			do()
		}
	})
}

// partitions returns the core, and the partitions of the range and revisioned keyspaces.
func (x *regionWatch) partitions() []kv.PartitionID {
	all := append([]kv.PartitionID{kv.SystemPartition}, x.w.traps.partitions...)
	for _, k := range x.w.spaces.revisioned {
		all = append(all, k.partition)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// status returns the status of the cluster to then, if the core has a leader.
func (x *regionWatch) status(then func(*kv.Status)) {
	if p, _ := x.w.leader(kv.SystemPartition); p != nil {
		x.w.send(p.m.id, nil, &kv.AdminRequest{Status: &kv.StatusQuery{}}, func(a answer) {
			if a.err == nil {
				then(a.admin.Status)
			}
		})
	}
}

// checkAdvice checks whether the status advises about badly placed leaders.
func (x *regionWatch) checkAdvice(want bool) {
	x.status(func(s *kv.Status) {
		if has := slices.ContainsFunc(s.Advice,
			func(a string) bool { return strings.Contains(a, "leader") }); has != want {
			x.w.violate("advice on leaders", "", "leaders are badly placed: %v, but the advice is %q", want, s.Advice)
		}
	})
}

// checkPlaced checks that all leaders are in the given regions.
func (x *regionWatch) checkPlaced(regions string) {
	w := x.w
	for _, id := range x.partitions() {
		if p, _ := w.leader(id); p == nil {
			w.violate("leaders are well placed", "", "partition %d has no leader", id)
		} else if r := w.cfg.geography.regionOf(p.m.id); !strings.ContainsRune(regions, rune(r)) {
			w.violate("leaders are well placed", "", "partition %d is led by node %d in region %c, and not in one of %q", id, p.m.id, r, regions)
		}
	}
	x.checkAdvice(false)
}

// checkSettles checks that the leaders reach the given regions, that none leaves them again, and
// that each then moves at most once. The median of each kind of write must be within the latency.
func (x *regionWatch) checkSettles(regions string, latency ns) {
	w := x.w
	x.after(placedMax, func() {
		since := w.now
		x.checkPlaced(regions)
		x.after(stayFor, func() {
			w.hist.counts["placements checked"]++
			x.checkMoves(since, 0, func(r region) bool { return !strings.ContainsRune(regions, rune(r)) })
			x.checkMoves(since, 1, func(region) bool { return true })
			x.checkLatency(since, "a put", latency)
			x.checkLatency(since, "a revisioned put", latency)
		})
	})
}

// checkMoves limits how often the leader of each partition has come to the matching regions.
func (x *regionWatch) checkMoves(since ns, most int, matches func(region) bool) {
	w, moves := x.w, map[kv.PartitionID]int{}
	for _, e := range x.elections {
		if e.at < since || !matches(w.cfg.geography.regionOf(e.node)) {
			continue
		}
		moves[e.partition]++
		if moves[e.partition] > most {
			w.violate("leaders move rarely", "", "the leader of partition %d made move %d of at most %d within %d s, to node %d",
				e.partition, moves[e.partition], most, (e.at-since)/s, e.node)
		}
	}
}

// checkLatency limits the median latency of each timer with the given name.
func (x *regionWatch) checkLatency(since ns, name string, most ns) {
	for _, t := range x.timers {
		if t.name != name {
			continue
		}
		var took []ns
		for _, sample := range t.samples {
			if sample.at >= since {
				took = append(took, sample.took)
			}
		}
		slices.Sort(took)
		if len(took) == 0 {
			x.w.violate("latency across regions", "", "client %d has not completed %s", t.c.id, name)
		} else if median := took[len(took)/2]; median > most {
			x.w.violate("latency across regions", "", "%s of client %d takes %d ms, and may take %d",
				name, t.c.id, median/ms, most/ms)
		}
	}
}

// timer is a client that repeats one request, and records how long each took.
type timer struct {
	name    string
	c       *client
	samples []sample
	doneAt  ns // of the last success
}

type sample struct{ at, took ns }

// startTimers starts a timer of puts for each partition. Whatever region fails, each must succeed
// within the deadlines of lasting faults.
func (x *regionWatch) startTimers(pause ns) {
	w := x.w
	for i := range w.cfg.Partitions {
		x.startTimer("a put", pause, func(c *client, done func(bool)) {
			c.put(w.key(i, "pin", 0), done, func(*check.Op) { done(true) })
		})
	}
	for _, k := range w.spaces.revisioned {
		x.startTimer("a revisioned put", pause, func(c *client, done func(bool)) {
			c.reviseThen(k, putOf(k.FullKey([]byte("timed")), w.value(), 0), done, func(*kv.RevisedAnswer) {
				done(true)
			})
		})
	}
}

func (x *regionWatch) startTimer(name string, pause ns, try func(c *client, done func(ok bool))) {
	w := x.w
	t := &timer{name: name, c: newClient(w, firstTimer+len(x.timers), w.rng.Uint64()), doneAt: w.now}
	x.timers = append(x.timers, t)
	w.clients = append(w.clients, t.c)
	var next func()
	next = func() {
		if w.now > t.doneAt+recoveryMax+requestMax {
			w.violate("progress across regions", "", "client %d has not completed %s in %d s",
				t.c.id, name, (w.now-t.doneAt)/s)
		}
		began := w.now
		t.c.busy = true
		try(t.c, func(ok bool) {
			t.c.busy = false
			if ok {
				t.samples = append(t.samples, sample{began, w.now - began})
				t.doneAt = w.now
			}
			x.after(pause, next)
		})
	}
	next()
}
