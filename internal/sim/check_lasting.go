package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// This file checks progress while faults last, before anything else is healed. A partition is
// covered if the healthy set has a majority of its voters. All work that needs only covered
// partitions must progress, and their leaders must stop changing.

// LastingFaults configures the phase in which faults do not end. It needs Shape.Routes.
type LastingFaults struct {
	// Faults is the most faults that a seed adds to the random ones that are active when the phase
	// begins. 0 omits the phase.
	Faults int

	script   func(*damage) // if set, chooses all faults, and may choose the healthy set
	settling ns            // added to steadyMax for leaders, which wait before they move between regions
	long     bool          // every seed waits for steadyLong, unless its faults are sporadic
}

// The deadlines of the phase. All but requestMax count from its beginning.
const (
	// recoveryMax is the time for finding routes and leaders. The tasks of the probes count from then.
	recoveryMax = 10 * s
	// requestMax is how long a request may take from then on, with all its retries.
	requestMax = 5 * s
	// steadyFor is how long leaders and routes must stay unchanged. One seed in longEvery waits for
	// steadyLong instead, which exceeds the backoffs after a failed leader move and a rest (L85).
	steadyFor  = 12 * s
	steadyLong = 70 * s
	longEvery  = 10
	// steadyMax is when that period must have begun, and when repairs must be complete.
	steadyMax = 90 * s
)

// lasting is the state of the phase in which faults do not end.
type lasting struct {
	w           *World
	descriptors map[kv.PartitionID]*kv.Descriptor // the newest that any replica has applied
	damage      *damage                           // nil until the phase begins
	began       ns
	core        kv.NodeID // the core's leader at that time
	covered     []kv.Span
	probes      []*probe
	tunnels     map[tunnel]ns // attempts
	linked      bool          // see judgeLinks

	changedAt ns
	change    string // the latest change of a leader or a route
}

// watchDescriptors starts to record descriptors, so that they are known even if nodes have crashed
// when the healthy set is chosen.
func (w *World) watchDescriptors() {
	if w.cfg.Lasting.Faults == 0 || len(w.machines) == 1 { // a single node must be healthy
		return
	}
	x := &lasting{w: w, descriptors: map[kv.PartitionID]*kv.Descriptor{}, tunnels: map[tunnel]ns{}}
	w.lasting = x
	x.learnDescriptors()
	w.regularly(200*time.Millisecond, w.phase.endOf, x.learnDescriptors)
}

func (x *lasting) learnDescriptors() {
	for _, m := range x.w.machines {
		p := m.alive()
		if p == nil {
			continue
		}
		all, _ := p.applier.engine.Replicas() // other checks detect corruption
		for i := range all {
			d := &all[i].Descriptor
			if old := x.descriptors[d.Partition]; all[i].Applied > 0 && (old == nil || d.Generation > old.Generation) {
				x.descriptors[d.Partition] = d
			}
		}
	}
}

// partitions returns the known descriptors, ordered by partition.
func (x *lasting) partitions() []*kv.Descriptor {
	return slices.SortedFunc(maps.Values(x.descriptors), func(a, b *kv.Descriptor) int {
		return cmp.Compare(a.Partition, b.Partition)
	})
}

// hasMajority reports whether a set of nodes has a majority of a partition's voters, whatever
// becomes of a membership change that is in progress. Learners outside the set count against it,
// because they may become voters.
func hasMajority(set []kv.NodeID, d *kv.Descriptor) bool {
	voters, outside := 0, 0
	for _, r := range d.Replicas {
		if r.Role == kv.RoleVoter {
			voters++
		}
		if !slices.Contains(set, r.Node) {
			outside++
		}
	}
	return outside <= (voters-1)/2
}

// isEnough reports whether a set of nodes has a majority of the core and of the internal keyspaces.
func (x *lasting) isEnough(set []kv.NodeID) bool {
	spaces := &x.w.spaces
	return !slices.ContainsFunc(x.partitions(), func(d *kv.Descriptor) bool {
		internal := x.w.cfg.Expiring && d.Keyspace == spaces.revisioned[0].ID
		return (d.Partition == kv.SystemPartition || internal) && !hasMajority(set, d)
	})
}

func (x *lasting) isHealthy(id kv.NodeID) bool { return slices.Contains(x.damage.healthy, id) }

// covers reports whether the partition of a key was covered when the phase began.
func (x *lasting) covers(k kv.Key) bool {
	return slices.ContainsFunc(x.covered, func(span kv.Span) bool { return span.Contains(k) })
}

// isCovered is like covers, for a partition that may have been split off since.
func (x *lasting) isCovered(id kv.PartitionID) bool {
	d := x.descriptors[id]
	return id == kv.SystemPartition || d != nil && x.covers(d.Span.Start)
}

// partitionOf returns the descriptor of the partition that has a key, or nil.
func (x *lasting) partitionOf(k kv.Key) (newest *kv.Descriptor) {
	for _, d := range x.partitions() {
		if d.Partition != kv.SystemPartition && d.Span.Contains(k) &&
			(newest == nil || d.Generation > newest.Generation) {
			newest = d
		}
	}
	return newest
}

// endure makes faults permanent, and runs the cluster until it has shown that it works and is steady.
func (w *World) endure() {
	x := w.lasting
	if x == nil || w.phase.broken != nil {
		return
	}
	x.begin()
	steady := steadyFor
	long := w.rng.IntN(longEvery) == 0 || w.cfg.Lasting.long
	if long && !x.damage.sporadic {
		steady = steadyLong
	}
	w.run(w.now + recoveryMax)
	x.watchQueries()
	x.startProbes()
	for w.phase.broken == nil && !x.judge(steady) {
		w.run(w.now + 250*ms)
	}
	w.hist.counts["seconds of lasting faults"] = int((w.now - x.began) / s)
	x.damage.lift()
	for _, c := range w.clients {
		c.cutFrom = nil
	}
	w.phase.endOf = w.now
}

// begin chooses the faults and the healthy set, and ends all other faults.
func (x *lasting) begin() {
	w := x.w
	x.learnDescriptors()
	if p, _ := w.leader(kv.SystemPartition); p != nil {
		x.core = p.m.id
	}
	d := w.currentDamage()
	if script := w.cfg.Lasting.script; script != nil {
		script(d)
	} else {
		for range 1 + w.rng.IntN(w.cfg.Lasting.Faults) {
			d.addFault()
		}
	}
	if d.healthy == nil {
		d.chooseHealthy(x.isEnough)
	}
	d.spareHealthy(x.isEnough)
	for _, p := range x.partitions() {
		if p.Partition != kv.SystemPartition && hasMajority(d.healthy, p) {
			x.covered = append(x.covered, p.Span)
		}
	}
	w.phase.calm = true
	w.net.quiet = true
	w.net.mend()
	w.mendMachines()
	x.damage = d
	x.began = w.now
	x.changedAt = w.now
	d.impose()
	for _, c := range w.clients {
		d.cutClient(c)
	}
}

// judge checks the deadlines, and reports whether the phase is complete.
func (x *lasting) judge(steady ns) (complete bool) {
	w := x.w
	x.learnDescriptors()
	complete = w.now >= max(x.changedAt, x.began+recoveryMax)+steady
	if x.changedAt > x.began+steadyMax+w.cfg.Lasting.settling {
		x.violate("leaders and routes settle", "%s has just changed", x.change)
	}
	if what := x.unrepaired(); what != "" {
		complete = false
		if w.now > x.began+steadyMax {
			x.violate("repair under lasting faults", "%s", what)
		}
	}
	complete = x.judgeLinks() && complete
	for _, p := range x.probes {
		complete = p.judge() && complete
	}
	return complete
}

// elected notes a new leader.
func (x *lasting) elected(id kv.PartitionID, leader kv.NodeID) {
	if x != nil && x.damage != nil && x.isCovered(id) {
		x.changed("the leader of partition %d, now on node %d,", id, leader)
	}
}

func (x *lasting) changed(format string, args ...any) {
	x.changedAt = x.w.now
	x.change = fmt.Sprintf(format, args...)
}

// unrepaired describes a covered partition that has a replica on an absent node or a hung disk,
// although a healthy node could take it. It returns "" if there is none.
func (x *lasting) unrepaired() string {
	for _, d := range x.partitions() {
		absent := slices.IndexFunc(d.Replicas, func(r kv.Replica) bool {
			return x.damage.absent(r.Node) || x.damage.nodes[r.Node] == diskHung
		})
		spare := slices.IndexFunc(x.damage.healthy, func(id kv.NodeID) bool {
			r, has := d.ReplicaOn(id)
			return !has || r.Role != kv.RoleVoter
		})
		if absent >= 0 && spare >= 0 && x.isCovered(d.Partition) {
			return fmt.Sprintf("partition %d has the replicas %v, although node %d is lost and node %d is spare",
				d.Partition, d.Replicas, d.Replicas[absent].Node, x.damage.healthy[spare])
		}
	}
	return ""
}

// isBlocked reports whether a span has a lock whose anchor is not covered. Work that needs the span
// may then wait (F4).
func (x *lasting) isBlocked(span kv.Span) (blocked bool) {
	for _, id := range x.damage.healthy {
		p := x.w.machine(id).alive()
		if p == nil {
			continue
		}
		r, err := p.applier.engine.NewReader()
		if err != nil {
			continue // other checks detect corruption
		}
		_ = r.Locks(span, func(l *mvcc.Lock) error {
			blocked = blocked || !x.covers(l.Anchor)
			return nil
		})
		r.Close()
	}
	return blocked
}

// violate reports a violation together with the faults.
func (x *lasting) violate(check, format string, args ...any) {
	x.w.violate(check, "", "%d s after the faults became permanent, %s; node %d led the core, %s",
		(x.w.now-x.began)/s, fmt.Sprintf(format, args...), x.core, x.damage)
}

// contact picks the node to which an administrator sends a request. While faults last, it is healthy.
func (w *World) contact() kv.NodeID {
	if x := w.lasting; x != nil && x.damage != nil && !x.damage.over {
		return pick(w, x.damage.healthy...)
	}
	return kv.NodeID(1 + w.rng.IntN(len(w.machines)))
}
