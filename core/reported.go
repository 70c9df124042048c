package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// loopState is one event loop of a node by its last report.
type loopState struct {
	lastReportAt kv.Instant // on the listened clock
	replicas     int
	bytes        int64
	damaged      []ReplicaRef
	draining     bool
	full         bool // the node's disk
	slow         bool // the node's disk
	resting      bool
	known        bool       // a complete report has come
	load         LoadReport // without its partitions
}

func newLoops(n int, lastReportAt kv.Instant) []loopState {
	loops := make([]loopState, n)
	for i := range loops {
		loops[i].lastReportAt = lastReportAt
	}
	return loops
}

// report takes over what a loop says of itself. A node that runs another number of loops has
// restarted: what the others said before is of replicas that are theirs no more.
func (ns *nodeState) report(now kv.Instant, r *Report) {
	n := max(r.Loops, 1)
	if n != len(ns.loops) {
		ns.loops = newLoops(n, now)
	}
	l := &ns.loops[r.Loop]
	*l = loopState{lastReportAt: now, replicas: r.Replicas, bytes: r.Bytes, damaged: slices.Clone(r.Damaged), draining: r.Draining, full: r.DiskFull, slow: r.DiskSlow, resting: r.Resting, known: l.known || r.Complete, load: l.load}
}

// heard is the time of the last report of the loop that is silent for longest: a loop that hangs makes its whole node
// silent.
func (ns *nodeState) lastReportAt() kv.Instant {
	lastReportAt := ns.loops[0].lastReportAt
	for i := range ns.loops {
		lastReportAt = min(lastReportAt, ns.loops[i].lastReportAt)
	}
	return lastReportAt
}

func (ns *nodeState) replicas() (n int) {
	for i := range ns.loops {
		n += ns.loops[i].replicas
	}
	return n
}

func (ns *nodeState) bytes() (n int64) {
	for i := range ns.loops {
		n += ns.loops[i].bytes
	}
	return n
}

func (ns *nodeState) damaged() (all []ReplicaRef) {
	for i := range ns.loops {
		all = append(all, ns.loops[i].damaged...)
	}
	return all
}

func (ns *nodeState) draining() bool {
	return slices.ContainsFunc(ns.loops, func(l loopState) bool { return l.draining })
}

func (ns *nodeState) full() bool {
	return slices.ContainsFunc(ns.loops, func(l loopState) bool { return l.full })
}

func (ns *nodeState) slow() bool { return ns.loops[0].slow }

func (ns *nodeState) resting() bool {
	return slices.ContainsFunc(ns.loops, func(l loopState) bool { return l.resting })
}

// known reports whether every loop has said all that it leads.
func (ns *nodeState) known() bool {
	return !slices.ContainsFunc(ns.loops, func(l loopState) bool { return !l.known })
}

// disk is the same for all loops.
func (ns *nodeState) disk() kv.DiskSpace { return ns.loops[0].load.Disk }

// usableDisk has nothing free once the node is down to its headroom, so that replicas leave it.
func (ns *nodeState) usableDisk() kv.DiskSpace {
	d := ns.disk()
	if slices.ContainsFunc(ns.findings.Problems, func(p kv.Problem) bool { return p.Sort == kv.ProblemSpace }) {
		d.Free = 0
	}
	return d
}
