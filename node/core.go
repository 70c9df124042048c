package node

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
)

// coreReplica is this node's replica of the cluster's core, whose state lives in the loop. While it leads, this node
// is the timestamp oracle.
type coreReplica struct {
	loop       *loop
	reads      *leaderReads
	locator    *coreLocator
	health     *health
	machine    *core.Machine
	commands   [][]byte    // for the next entry
	announced  kv.Revision // of the state whose nodes were last announced
	notifiedAt kv.Instant  // when the silent nodes were last sent the registry
}

func (c *coreReplica) Lead(term kv.Term, _ *kv.Descriptor, _, _ kv.Timestamp) {
	c.machine.Lead(term)
	c.form()
}

func (c *coreReplica) Unlead(kv.NodeID, kv.Term) {
	c.commands = nil
	c.machine.Unlead()
}

func (c *coreReplica) TakeProposal(int) []byte {
	cmds := c.commands
	if len(cmds) == 0 {
		return nil
	}
	c.commands = nil
	return core.PackCommands(cmds)
}

func (c *coreReplica) Waiting() int { return 0 }

func (c *coreReplica) queue(cmd []byte) { c.commands = append(c.commands, cmd) }

func (c *coreReplica) apply(e *raftpb.Entry) ([]core.Write, error) {
	return c.machine.Apply(kv.LogIndex(e.GetIndex()), kv.Term(e.GetTerm()), e.GetData())
}

func (c *coreReplica) load(keys func(yield func(key string, value []byte) bool)) error {
	return c.machine.Load(keys)
}

// form makes the cluster, at the first leadership of its core.
func (c *coreReplica) form() {
	if c.machine.Initialized() || len(c.loop.id.Founders) == 0 {
		return
	}
	const replicas = 3
	if err := c.machine.InitCluster(c.loop.id.Cluster, core.ChooseCore(c.loop.id.Founders), replicas); err != nil {
		c.health.fault(kv.SystemPartition, err)
		return
	}
	c.machine.InitVersion(c.loop.id.Marked) // only the founding can have marked a store so far
}

// draw is a request of another node to this one as the oracle.
func (c *coreReplica) draw(from kv.NodeID, d *core.Draw) {
	r := c.loop.replicas[kv.SystemPartition]
	if r == nil || !r.leading {
		c.locator.redirect(from)
		return
	}
	if c.loop.cfg.QuorumReads {
		c.reads.prove(r, &indexRead{draw: d, from: from})
		return
	}
	c.machine.DrawAt(c.loop.now, from, *d)
}

// grant sends the oracle's answer, under the lease of the system partition: it is dropped if
// the lease does not hold by a clock that is read just before it leaves.
func (c *coreReplica) grant(to kv.NodeID, g core.Grant) {
	c.loop.observe(g.First + kv.Timestamp(g.Count) - 1) // never granted again, whatever becomes of the message
	s := Send{To: to, Message: Message{Grant: &g}}
	if !c.loop.cfg.QuorumReads {
		guard, ok := c.loop.replicas[kv.SystemPartition].group.Guard()
		if !ok {
			return
		}
		s.Guard = &guard
	}
	c.loop.out.Sends = append(c.loop.out.Sends, s)
}

// drawProven goes on with a request once this node has proven that it leads the core.
func (c *coreReplica) drawProven(from kv.NodeID, d *core.Draw) {
	c.machine.DrawAt(c.loop.now, from, *d)
}

// held reports whether the machine is that of a replica. After one is gone its state stays as it was, and must lead nobody astray (rule L81).
func (c *coreReplica) hasReplica() bool { return c.loop.replicas[kv.SystemPartition] != nil }

// descriptor is that of a partition, as far as the core's state is here.
func (c *coreReplica) descriptor(p kv.PartitionID) (*kv.Descriptor, bool) {
	if !c.hasReplica() {
		return nil, false
	}
	return c.machine.Descriptor(p)
}

// locate is that of the partition with a key, likewise.
func (c *coreReplica) locate(key kv.Key) (*kv.Descriptor, bool) {
	if !c.hasReplica() {
		return nil, false
	}
	return c.machine.Locate(key)
}

func (c *coreReplica) topology(keyspace string) *kv.Topology { return c.machine.Topology(keyspace) }

func (c *coreReplica) admin(id RequestID, req *kv.AdminRequest) {
	c.machine.Admin(core.RequestID(id), req)
}

func (c *coreReplica) cancel(id RequestID) { c.machine.Cancel(core.RequestID(id)) }

// tick keeps the clocks on every node, and drives the core on its leader. grantedAt is when the
// oracle last answered this loop.
func (c *coreReplica) tick(wallMillis int64, grantedAt kv.Instant) {
	if c.loop.id.Loop != 0 {
		return
	}
	if grantedAt != 0 {
		c.machine.Granted(grantedAt, c.loop.observed)
	}
	c.machine.Tick(c.loop.now, wallMillis)
	if r := c.loop.replicas[kv.SystemPartition]; r != nil && r.leading {
		if c.loop.out.Plan == nil {
			c.loop.out.Plan = c.machine.TakePlan()
		}
		c.notifySilentNodes()
	}
}

// callSilent sends the registry to the nodes that do not report: they may never have heard of this node's address (rule L80).
func (c *coreReplica) notifySilentNodes() {
	if c.loop.now-c.notifiedAt < coreSilence {
		return
	}
	c.notifiedAt = c.loop.now
	for _, n := range c.machine.Silent(time.Duration(coreSilence)) {
		if n != c.loop.id.Node {
			c.loop.send(n, Message{Registry: &Registry{Nodes: c.machine.Nodes()}})
		}
	}
}

func (c *coreReplica) reported(from kv.NodeID, rep *core.Report) {
	if r := c.loop.replicas[kv.SystemPartition]; r == nil || !r.leading {
		c.locator.redirect(from)
		return
	}
	c.machine.Report(from, rep)
	c.sendRegistry(from, rep)
}

// sendRegistry sends the registry to a node that reports to hold no sound replica of the core.
func (c *coreReplica) sendRegistry(to kv.NodeID, r *core.Report) {
	system := func(x core.ReplicaRef) bool { return x.Partition == kv.SystemPartition }
	if to == c.loop.id.Node || r.Loop != 0 || !r.Complete || slices.ContainsFunc(r.Held, system) && !slices.ContainsFunc(r.Damaged, system) {
		return
	}
	c.loop.send(to, Message{Registry: &Registry{Nodes: c.machine.Nodes()}})
}

func (c *coreReplica) orderDone(from kv.NodeID, d *core.OrderDone) {
	if r := c.loop.replicas[kv.SystemPartition]; r != nil && r.leading {
		c.machine.OrderDone(from, *d)
	}
}

// announce names new nodes to the world.
func (c *coreReplica) announce() {
	if c.machine.Revision() == c.announced {
		return
	}
	c.announced = c.machine.Revision()
	if c.locator.isMember() {
		c.locator.learn(c.machine.Nodes())
	}
}

// self is the registry entry of this node.
func (c *coreReplica) self() kv.NodeInfo {
	if i, ok := c.machine.Node(c.loop.id.Node); ok && c.hasReplica() {
		return i
	}
	if i, ok := c.locator.node(c.loop.id.Node); ok {
		return i
	}
	return c.loop.id.Info
}

func (c *coreReplica) gauges() []Gauge {
	admins, draws := c.machine.Waiting()
	return []Gauge{
		{"draws that the oracle keeps", int64(draws), core.DrawsWaitingMax, 0},
		{"admin requests of the core", int64(admins), core.AdminWaitingMax, 0},
	}
}
