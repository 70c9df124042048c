package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// This file chooses the faults that last, and the healthy set: the nodes that must keep working.

// nodeFault is a lasting fault of a process or its disks.
type nodeFault string

const (
	nodeWorks  nodeFault = ""
	nodeDead   nodeFault = "is dead"
	nodeFrozen nodeFault = "is frozen"
	diskHung   nodeFault = "has a hung disk"
	logFull    nodeFault = "has a full log disk"
	engineRoom nodeFault = "has a full engine disk"
	disksFull  nodeFault = "has no free space"
)

// linkFault is a lasting fault of the packets from one node to another.
type linkFault string

const (
	linkWorks  linkFault = ""
	linkCut    linkFault = "is cut"
	linkWalled linkFault = "is firewalled" // only the connections that the first node opens fail
	linkLossy  linkFault = "is lossy"
	linkFlaps  linkFault = "flaps"
)

// damage is a set of lasting faults. All slices are indexed by node ID.
type damage struct {
	w         *World
	nodes     []nodeFault
	links     [][]linkFault // by sender and receiver
	clocks    []ns          // error of the wall clock
	noTunnels []bool        // the node's slots for tunnels are all taken
	rhythm    flapping      // of all flapping links; by default, each node has its own
	loss      float64       // share of packets that all lossy links lose; by default, each has its own
	healthy   []kv.NodeID   // sorted
	over      bool
	// sporadic is set if a link is lossy, or flaps for less than the support duration. Such a link can
	// work for minutes and then fail, like a new fault.
	sporadic bool
}

// renewEvery is the interval at which faults that have an end are extended.
const renewEvery = 500 * ms

// currentDamage returns the random faults that are active at this moment.
func (w *World) currentDamage() *damage {
	n := len(w.machines) + 1
	d := &damage{
		w: w, nodes: make([]nodeFault, n), links: make([][]linkFault, n),
		clocks: make([]ns, n), noTunnels: make([]bool, n),
	}
	for _, m := range w.machines {
		switch p := m.alive(); {
		case p == nil:
			d.nodes[m.id] = nodeDead
		case p.frozen():
			d.nodes[m.id] = nodeFrozen
		case w.now < m.disk.stall:
			d.nodes[m.id] = diskHung
		case w.now < m.engineDisk.full:
			d.nodes[m.id] = engineRoom
		}
		d.links[m.id] = make([]linkFault, n)
		for _, o := range w.machines {
			switch l := w.net.link(m.id, o.id); {
			case w.now < l.cut:
				d.links[m.id][o.id] = linkCut
			case w.now < l.walled:
				d.links[m.id][o.id] = linkWalled
			}
		}
	}
	return d
}

// pick returns a random element.
func pick[T any](w *World, all ...T) T { return all[w.rng.IntN(len(all))] }

// addFault adds one random fault, which often hits a leader.
func (d *damage) addFault() {
	w := d.w
	a, b := w.pair()
	switch w.rng.IntN(16) {
	case 0, 1, 2, 3:
		d.links[a][b] = linkCut
		d.links[b][a] = linkCut
	case 4, 5, 6:
		d.links[a][b] = pick(w, linkCut, linkWalled, linkWalled)
	case 7, 8:
		d.links[a][b] = pick(w, linkLossy, linkFlaps)
	case 9, 10: // deaf, mute, isolated, behind a bad cable, or left with a single neighbor
		kind, in, spared := pick(w, linkCut, linkCut, linkWalled, linkLossy,
			linkFlaps), w.rng.IntN(2) == 0, pick(w, 0, b)
		for _, m := range w.machines {
			switch {
			case m.id == a || m.id == spared:
			case in:
				d.links[m.id][a] = kind
			default:
				d.links[a][m.id] = kind
			}
		}
	case 11, 12, 13:
		d.nodes[a] = pick(w, nodeDead, nodeDead, nodeFrozen, nodeFrozen, diskHung,
			diskHung, logFull, engineRoom, disksFull)
	case 14:
		d.clocks[a] = w.between(-3600*s, 3600*s)
	default:
		d.noTunnels[a] = true
	}
}

// chooseHealthy picks a set of nodes for which enough holds. It prefers to leave out faulty nodes.
func (d *damage) chooseHealthy(enough func([]kv.NodeID) bool) {
	w := d.w
	var faulty, others []kv.NodeID
	for _, i := range w.rng.Perm(len(w.machines)) {
		id := w.machines[i].id
		d.healthy = append(d.healthy, id)
		if d.nodes[id] != nodeWorks {
			faulty = append(faulty, id)
		} else if w.rng.IntN(3) > 0 {
			others = append(others, id)
		}
	}
	slices.Sort(d.healthy)
	for _, id := range append(faulty, others...) {
		if rest := without(d.healthy, id); enough(rest) {
			d.healthy = rest
		}
	}
}

func without(all []kv.NodeID, id kv.NodeID) []kv.NodeID {
	return slices.DeleteFunc(slices.Clone(all), func(o kv.NodeID) bool { return o == id })
}

// clear reports whether connections from a to b work without any fault.
func (d *damage) clear(a, b kv.NodeID) bool {
	return d.links[a][b] == linkWorks && (d.links[b][a] == linkWorks || d.links[b][a] == linkWalled)
}

func (d *damage) mend(a, b kv.NodeID) {
	d.links[a][b] = linkWorks
	if d.links[b][a] != linkWalled {
		d.links[b][a] = linkWorks
	}
}

// connected reports whether a reaches b directly or through one other node that has no fault.
func (d *damage) connected(a, b kv.NodeID) bool {
	return d.clear(a, b) || slices.ContainsFunc(d.w.machines, func(m *machine) bool {
		return d.nodes[m.id] == nodeWorks && !d.noTunnels[m.id] && d.clear(a, m.id) && d.clear(m.id, b)
	})
}

// spareHealthy removes just the faults that keep the healthy set from working. Its wall clocks may
// stay wrong as long as enough holds for the nodes whose clocks are right.
func (d *damage) spareHealthy(enough func([]kv.NodeID) bool) {
	punctual := d.healthy
	for _, id := range d.healthy {
		d.nodes[id] = nodeWorks
		if rest := without(punctual, id); d.clocks[id] != 0 && enough(rest) {
			punctual = rest
		} else {
			d.clocks[id] = 0
		}
	}
	for _, a := range d.healthy {
		for _, b := range d.healthy {
			if d.connected(a, b) {
				continue
			}
			via := pick(d.w, d.healthy...) // a or b stands for the direct link
			d.mend(a, via)
			d.mend(via, b)
			d.noTunnels[via] = d.noTunnels[via] && (via == a || via == b)
		}
	}
}

// cutClient breaks some links of a client. It keeps a direct link or a tunnel to each node that any
// other node can connect to, because the cluster cannot know that a client does not reach a leader.
func (d *damage) cutClient(c *client) {
	w := d.w
	share := pick(w, 0, 0.2, 0.6)
	for _, m := range w.machines {
		if w.chance(share) {
			c.cutFrom = append(c.cutFrom, m.id)
		}
	}
	for _, id := range slices.Clone(c.cutFrom) {
		tunnel := slices.ContainsFunc(w.machines, func(m *machine) bool {
			return d.nodes[m.id] == nodeWorks && !slices.Contains(c.cutFrom, m.id) && d.clear(m.id, id)
		})
		if !tunnel && !d.absent(id) {
			c.cutFrom = without(c.cutFrom, id)
		}
	}
}

// absent reports whether no other node can ever exchange messages with a node.
func (d *damage) absent(id kv.NodeID) bool {
	return d.stopped(id) || !slices.ContainsFunc(d.w.machines, func(m *machine) bool {
		return m.id != id && d.links[id][m.id] != linkCut && d.links[m.id][id] != linkCut
	})
}

// has reports whether any link has one of the given faults.
func (d *damage) has(faults ...linkFault) bool {
	return slices.ContainsFunc(slices.Concat(d.links...), func(f linkFault) bool { return slices.Contains(faults, f) })
}

// stopped reports whether a node's process is dead or frozen.
func (d *damage) stopped(id kv.NodeID) bool {
	return d.nodes[id] == nodeDead || d.nodes[id] == nodeFrozen
}

// impose makes the faults happen until lift is called.
func (d *damage) impose() {
	w := d.w
	w.trace.note(44)
	w.trace.line("faults last: %s", d)
	for _, m := range w.machines {
		m.clock.wall += d.clocks[m.id]
		m.noTunnels = d.noTunnels[m.id]
		m.disk.hung = d.nodes[m.id] == diskHung
		if d.nodes[m.id] == nodeDead {
			m.crash(0)
			m.dead = true
		}
		flaps := cmp.Or(d.rhythm, d.flapping())
		for _, o := range w.machines {
			switch l := w.net.link(m.id, o.id); d.links[m.id][o.id] {
			case linkCut:
				l.cut = never
			case linkWalled:
				l.walled = never
			case linkLossy:
				l.loss = cmp.Or(d.loss, pick(w, 0.02, 0.1, 0.3, 0.6))
				d.sporadic = true
			case linkFlaps:
				d.flap(l, flaps)
				d.sporadic = d.sporadic || flaps.down < ns(w.params().SupportDuration)
			}
		}
	}
	d.renew()
}

// never is a time that no run reaches.
const never = ns(1) << 62

// flapping is the rhythm of a link that keeps failing. The links of one node share it.
type flapping struct{ down, up ns }

func (d *damage) flapping() flapping {
	return flapping{down: d.w.between(100*ms, 3*s), up: d.w.between(100*ms, 8*s)}
}

func (d *damage) flap(l *link, f flapping) {
	if !d.over {
		d.w.net.cut(l.from, l.to, f.down, false)
		d.w.after(f.down+f.up, func() { d.flap(l, f) })
	}
}

// renew keeps processes frozen and disks full.
func (d *damage) renew() {
	if d.over {
		return
	}
	for _, m := range d.w.machines {
		f := d.nodes[m.id]
		if p := m.alive(); p != nil && f == nodeFrozen {
			p.pauses.paused = d.w.now + 2*renewEvery
		}
		if f == logFull || f == disksFull {
			m.logFS.SetCapacity(max(m.logFS.Used(), 1))
		}
		if f == engineRoom || f == disksFull {
			m.engineDisk.full = d.w.now + 2*renewEvery
			m.engineDisk.faults.Full.Store(true)
		}
	}
	d.w.after(renewEvery, d.renew)
}

// lift ends the faults that World.endFaults does not know.
func (d *damage) lift() {
	d.over = true
	for _, m := range d.w.machines {
		m.clock.wall -= d.clocks[m.id]
		m.noTunnels = false
		m.dead = m.dead && d.nodes[m.id] != nodeDead
		m.disk.release()
	}
}

func (d *damage) String() string {
	all := []string{fmt.Sprintf("the healthy set is %v", d.healthy)}
	for _, m := range d.w.machines {
		a := m.id
		if f := d.nodes[a]; f != nodeWorks {
			all = append(all, fmt.Sprintf("node %d %s", a, f))
		}
		if d.clocks[a] != 0 {
			all = append(all, fmt.Sprintf("the clock of node %d is off by %d s", a, d.clocks[a]/s))
		}
		if d.noTunnels[a] {
			all = append(all, fmt.Sprintf("node %d refuses tunnels", a))
		}
		for b, f := range d.links[a] {
			if f != linkWorks {
				all = append(all, fmt.Sprintf("%d>%d %s", a, b, f))
			}
		}
	}
	return strings.Join(all, ", ")
}
