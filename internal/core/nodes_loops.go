package core

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// loopState holds the last report from one event loop of a node.
type loopState struct {
	lastReportAt  kv.Instant // on the clock leaderEnv.listened
	replicas      int
	bytes         int64
	damaged       []ReplicaRef
	draining      bool
	full          bool // the node's disk is full
	slow          bool // the node's disk is slow
	resting       bool
	fullyReported bool       // a complete report has been received
	load          LoadReport // last load report, without its Partitions
}

func newLoops(n int, lastReportAt kv.Instant) []loopState {
	loops := make([]loopState, n)
	for i := range loops {
		loops[i].lastReportAt = lastReportAt
	}
	return loops
}

// report stores a report from one event loop. A change in the number of loops means that the node
// has restarted and redistributed its replicas, so the earlier reports of all loops are discarded.
func (ns *nodeState) report(now kv.Instant, r *Report) {
	n := max(r.Loops, 1)
	if n != len(ns.loops) {
		ns.loops = newLoops(n, now)
	}
	l := &ns.loops[r.Loop]
	*l = loopState{
		lastReportAt:  now,
		replicas:      r.Replicas,
		bytes:         r.Bytes,
		damaged:       slices.Clone(r.Damaged),
		draining:      r.Draining,
		full:          r.DiskFull,
		slow:          r.DiskSlow,
		resting:       r.Resting,
		fullyReported: l.fullyReported || r.Complete,
		load:          l.load,
	}
}

// lastReportAt returns the oldest of the loops' last report times, so that one hung event loop
// makes the whole node count as unresponsive.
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

// fullyReported reports whether every event loop has sent a complete report.
func (ns *nodeState) fullyReported() bool {
	return !slices.ContainsFunc(ns.loops, func(l loopState) bool { return !l.fullyReported })
}

// disk returns the node's disk space, which all event loops share.
func (ns *nodeState) disk() kv.DiskSpace { return ns.loops[0].load.Disk }

// usableDisk returns the disk space for the planner. It reports no free space once the node is down
// to its reserved headroom, so that replicas move off the node.
func (ns *nodeState) usableDisk() kv.DiskSpace {
	d := ns.disk()
	if slices.ContainsFunc(ns.problemReport.Problems, func(p kv.Problem) bool { return p.Sort == kv.ProblemSpace }) {
		d.Free = 0
	}
	return d
}
