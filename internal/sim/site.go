package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// site is a set of machines on which a script acts as an operator: it starts servers on directories,
// copies and recovers those, and waits for what the manual promises. Any number of clusters can exist
// at once. The script runs outside the scheduler, and its waits advance the World.
type site struct {
	*World
	unused      []*machine
	directories []*directory        // those that were created empty
	names       map[string][]string // IP addresses, by the address whose name has them
	trouble     trouble
	writes      []write
	check       func() // if set, runs as often as the writers
}

// siteMachines is the number of machines. With more, node10 would precede node2 among the founders.
const siteMachines = 9

// siteScenario returns a scenario that a script operates.
func siteScenario(name, about string, operate func(*site)) *Scenario {
	c := base(name, about)
	c.Nodes = siteMachines
	c.LoopsMax = 2
	c.boots = true
	c.Script.operate = operate
	c.Clients = ClientFaults{}
	c.Process.Flush = 3 * time.Second
	c.Node = func(n *node.Config) {
		n.Core.SuspectAfter = time.Second
		n.Core.OperatorPause = time.Second
		n.Core.PlanEvery = 250 * time.Millisecond
	}
	return c
}

func newSite(w *World) *site {
	for i := range siteMachines {
		w.machines = append(w.machines, newMachine(w, kv.NodeID(i+1)))
		w.machines[i].dead = true
	}
	w.net = newNetwork(w, siteMachines, w.cfg.Network)
	w.net.quiet = true
	w.site = &site{World: w, unused: shuffled(w, w.machines), names: map[string][]string{}}
	return w.site
}

// scriptEnded is the panic that ends a script after a violation.
type scriptEnded struct{}

func (x *site) operate(script func(*site)) {
	defer func() {
		if r := recover(); r != nil && r != (scriptEnded{}) {
			x.violate("no panics", "", "%v\n%s", r, stack())
		}
	}()
	x.flushes()
	x.keepWriting()
	script(x)
}

// note records which case a script has chosen.
func (x *site) note(what string) {
	x.hist.counts[what]++
	x.trace.line("operator: %s", what)
}

func (x *site) fail(check, format string, args ...any) {
	x.violate(check, "", format, args...)
	panic(scriptEnded{})
}

func (x *site) sleep(d ns) {
	x.run(x.now + d)
	if x.phase.broken != nil {
		panic(scriptEnded{})
	}
}

// within waits for up to d, and reports whether done has returned true.
func (x *site) within(d ns, done func() bool) bool {
	const pollEvery = 100 * ms
	for end := x.now + d; !done(); x.sleep(pollEvery) {
		if x.now >= end {
			return false
		}
	}
	return true
}

// siteWaitMax is how long anything that the manual promises may take without faults. It covers the 10 s
// for which a node waits for a silent core, the 10 s for which it tries to raise an alarm, and a repair.
const siteWaitMax = 40 * s

func (x *site) await(check, what string, done func() bool) {
	if !x.within(siteWaitMax, done) {
		x.fail(check, "waited %d s for %s", siteWaitMax/s, what)
	}
}

// awaitEvent returns right after the event that makes done true, or after d.
func (x *site) awaitEvent(d ns, done func() bool) {
	for end := x.now + d; !done() && x.phase.broken == nil && x.step(end); {
	}
}

func except(all []*machine, some ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(all), func(m *machine) bool { return slices.Contains(some, m) })
}

// take returns n machines that have not been used, each with an empty directory.
func (x *site) take(n int) []*machine {
	taken := slices.Clone(x.unused[:n])
	x.unused = x.unused[n:]
	for _, m := range taken {
		m.service = service{dir: x.emptyDirectory(), supervised: x.chance(0.5), unplugged: x.chance(0.3)}
	}
	return taken
}

func (x *site) emptyDirectory() *directory {
	d := newDirectory(fmt.Sprint("disk", len(x.directories)+1))
	d.intact = true
	x.directories = append(x.directories, d)
	return d
}

// setJoin sets the --join list of the next start, in another order on each machine.
func (x *site) setJoin(machines []*machine, addresses ...string) {
	for _, m := range machines {
		m.service.join = shuffled(x.World, addresses)
	}
}

// startWithin starts the servers of some machines, each at a random moment within d. It does not wait.
func (x *site) startWithin(d ns, machines ...*machine) {
	for _, m := range machines {
		m.dead = false
		m.down = x.now + x.upTo(d)
		m.restartLater(m.down - x.now)
	}
}

// startInAnyOrder starts some servers, together or far enough apart for each to act alone.
func (x *site) startInAnyOrder(machines ...*machine) {
	d := pick(x.World, 10*ms, 300*ms, 3*s, 8*s)
	x.startWithin(d, machines...)
	x.sleep(d)
}

// stop cuts the power of some machines.
func (x *site) stop(machines ...*machine) {
	for _, m := range machines {
		m.dead = true
		m.crash(0)
	}
}

// found starts a cluster on n new machines, and waits until it is healthy.
func (x *site) found(n int) []*machine {
	founders := x.take(n)
	x.setJoin(founders, addressesOf(founders)...)
	x.startWithin(100*ms, founders...)
	x.awaitHealthy(founders)
	return founders
}

// add joins a new machine to a cluster through its first member, and returns the larger cluster.
func (x *site) add(cluster []*machine) []*machine {
	added := x.take(1)
	x.setJoin(added, cluster[0].info().Address)
	if cluster[0].service.dir.apart {
		d := added[0].service.dir
		d.apart = true
		d.intact = false
	}
	x.startWithin(100*ms, added...)
	x.await("nodes join", "a new node to join", func() bool { return added[0].alive() != nil })
	return slices.Concat(cluster, added)
}

// grow starts a cluster on one machine and adds the others. It returns copies of the first directory
// from each stage. Afterwards, all machines list each other in --join.
func (x *site) grow(n int) (cluster []*machine, stages []*directory) {
	x.note("grown from one node")
	cluster = x.take(1)
	x.startWithin(0, cluster...)
	x.awaitServing(cluster)
	for len(cluster) < n {
		stages = append(stages, cluster[0].service.dir.copy(x.World))
		cluster = x.add(cluster)
		x.sleep(x.upTo(s))
	}
	x.setJoin(cluster, addressesOf(cluster)...)
	x.awaitHealthy(cluster)
	return cluster, stages
}

// recover runs kvd recover on the directories of stopped machines.
func (x *site) recover(survivors ...*machine) {
	var dirs []*directory
	for _, m := range survivors {
		dirs = append(dirs, m.service.dir)
	}
	if err := recoverDirectories(x.World, dirs); err != nil {
		x.fail("directories can be recovered", "%v: %v", dirs, err)
	}
}

// ask sends a request to a node, and returns the response unless it fails.
func (x *site) ask(p *process, req *kv.Request, admin *kv.AdminRequest) (a answer, ok bool) {
	x.send(p.m.id, req, admin, func(got answer) { a, ok = got, true })
	x.awaitEvent(s, func() bool { return ok })
	return a, ok && a.err == nil
}

// askLeader sends a request to the leader of a cluster's core. It returns nil if that fails.
func (x *site) askLeader(cluster []*machine, req *kv.AdminRequest) *kv.AdminResponse {
	for _, m := range cluster {
		if p := m.alive(); p != nil && p.leads(kv.SystemPartition) {
			if a, ok := x.ask(p, nil, req); ok {
				return a.admin
			}
		}
	}
	return nil
}

func (p *process) leads(id kv.PartitionID) bool {
	_, _, leads := p.lease(id)
	return leads
}

// declareLost runs kvcli decommission --lost.
func (x *site) declareLost(cluster []*machine, id kv.NodeID) {
	x.await("lost nodes are removed", fmt.Sprintf("node %d to be declared lost", id), func() bool {
		return x.askLeader(cluster, &kv.AdminRequest{SetDuty: &kv.SetDuty{Node: id, Duty: kv.DutyRemoved}}) != nil
	})
}
