package node

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// coreReplica is this node's replica of the cluster's core. Its state lives in the event loop.
// While the replica is the leader, this node is the timestamp oracle.
type coreReplica struct {
	loop       *loop
	reads      *leaderReads
	locator    *coreLocator
	health     *health
	machine    *core.Machine
	commands   [][]byte    // commands queued for the next entry
	announced  kv.Revision // core revision at the last call to announce
	notifiedAt kv.Instant  // when the registry was last sent to unresponsive nodes
	// earlyRequests holds the timestamp requests that arrived between this replica's election and
	// the start of its oracle. Followers send them as soon as they learn of the election, and would
	// retry only after timestampTimeoutMin.
	earlyRequests []earlyRequest
	// earlyReports holds the reports and findings from the same period. The next complete ones follow
	// only after completeInterval. Without them, the core cannot plan, and its status is too good.
	earlyReports []earlyReport
	pacer        oraclePacer
	confirmed    confirmedRequest
}

// confirmedRequest identifies the timestamp request that is being handled, if the request itself
// has confirmed the leadership (L125).
type confirmedRequest struct {
	from kv.NodeID
	loop int
	seq  uint64
}

type earlyReport struct {
	term    kv.Term
	deliver func()
}

type earlyRequest struct {
	from    kv.NodeID
	request *core.TimestampRequest
}

func (c *coreReplica) Lead(term kv.Term, _ *kv.Descriptor, _, _ kv.Timestamp) {
	c.machine.Lead(term)
	c.form()
	c.locator.announceElection()
	early := c.earlyRequests
	c.earlyRequests = nil
	for _, e := range early {
		c.handleTimestampRequest(e.from, e.request)
	}
	for _, e := range c.earlyReports {
		if e.term == term {
			e.deliver()
		}
	}
	c.earlyReports = nil
}

func (c *coreReplica) EndLeadership(kv.NodeID, kv.Term) {
	c.commands = nil
	c.machine.EndLeadership()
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

// form initializes the cluster when its core has a leader for the first time.
func (c *coreReplica) form() {
	if c.machine.Initialized() || len(c.loop.id.Founders) == 0 {
		return
	}
	replicas := cmp.Or(c.loop.cfg.Replicas, 3)
	id := &c.loop.id
	// The store's mark can only have been set when the cluster was founded, so it becomes the initial
	// cluster version.
	if err := c.machine.InitCluster(id.Cluster, core.ChooseCore(id.Founders), replicas, id.Oldest()); err != nil {
		c.health.fault(kv.SystemPartition, err)
	}
}

// handleTimestampRequest handles a timestamp request sent to this node as the oracle.
func (c *coreReplica) handleTimestampRequest(from kv.NodeID, d *core.TimestampRequest) {
	r := c.loop.replicas[kv.SystemPartition]
	switch {
	case r == nil || !r.leading:
		if r != nil && r.group.Leads() && len(c.earlyRequests) < core.TimestampWaitersMax {
			c.earlyRequests = append(c.earlyRequests, earlyRequest{from, d})
		}
		c.locator.redirect(from)
	default:
		// The proof covers only this request, and only a response that the oracle sends at once. If
		// the oracle queues the request, its response takes the usual confirmation in
		// sendTimestamps.
		if d.Epoch != 0 && r.group.ConfirmedBy(from, d.Epoch) {
			c.confirmed = confirmedRequest{from, d.Loop, d.Seq}
		}
		c.machine.AllocateTimestamps(c.loop.now, from, *d)
		c.confirmed = confirmedRequest{}
	}
}

// sendTimestamps sends the oracle's response once this node is known to have led the core after the
// request was sent. Under a lease, the host drops the message if the lease has expired by then.
func (c *coreReplica) sendTimestamps(to kv.NodeID, g core.TimestampGrant) {
	// These timestamps are used up even if the message is dropped.
	c.loop.observe(g.First + kv.Timestamp(g.Count) - 1)
	if to != c.loop.id.Node && kv.IsLargeCluster(c.locator.nodes) {
		g.Pause = c.pacer.next(c.loop.now)
	}
	s := Send{To: to, Message: Message{TimestampGrant: &g}}
	r := c.loop.replicas[kv.SystemPartition]
	guard, leased := r.group.Guard()
	switch {
	case leased:
		s.Guard = &guard
	// The lease has lapsed. The response is dropped, and the node asks again after its timeout.
	case c.loop.cfg.Leases:
		return
	case c.confirmed != confirmedRequest{to, g.Loop, g.Seq}:
		c.reads.confirmLeadership(r, unconfirmed{then: func(err *kv.Error) {
			if err == nil { // otherwise the node asks again
				c.loop.send(to, Message{TimestampGrant: &g})
			}
		}})
		return
	}
	c.loop.out.Sends = append(c.loop.out.Sends, s)
}

// hasReplica reports whether this loop currently has a replica of the core. After the replica is
// removed, the state machine keeps its stale state, which must not be used to locate partitions
// (rule L81).
func (c *coreReplica) hasReplica() bool { return c.loop.replicas[kv.SystemPartition] != nil }

// descriptor returns a partition's descriptor from the local core replica, if there is one.
func (c *coreReplica) descriptor(p kv.PartitionID) (*kv.Descriptor, bool) {
	if !c.hasReplica() {
		return nil, false
	}
	return c.machine.Descriptor(p)
}

// locate returns the descriptor of the partition that contains key from the local core replica, if
// there is one.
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

func (c *coreReplica) cancel(id RequestID) {
	if r := c.loop.replicas[kv.SystemPartition]; r != nil {
		c.reads.cancelAdmin(r, id)
	}
	c.machine.Cancel(core.RequestID(id))
}

// tick maintains the core's clock state on every node and drives the core on its leader. receivedAt
// is when this loop last received a timestamp from the oracle.
func (c *coreReplica) tick(wallMillis int64, receivedAt kv.Instant) {
	if c.loop.id.Loop != 0 {
		return
	}
	if receivedAt != 0 {
		c.machine.Granted(receivedAt, c.loop.observed)
	}
	c.machine.Tick(c.loop.now, wallMillis)
	if r := c.loop.replicas[kv.SystemPartition]; r != nil && r.leading {
		if c.loop.out.Plan == nil {
			c.loop.out.Plan = c.machine.TakePlan()
		}
		c.notifySilentNodes()
	}
}

// notifySilentNodes sends the node registry to nodes that are not reporting, because they may never
// have learned this node's address (rule L80).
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
		c.holdIfElected(func() { c.machine.Report(from, rep) })
		c.locator.redirect(from)
		return
	}
	c.machine.Report(from, rep)
	c.sendRegistry(from, rep)
}

func (c *coreReplica) handleProblemReport(from kv.NodeID, f *core.ProblemReport) {
	if r := c.loop.replicas[kv.SystemPartition]; r == nil || !r.leading {
		c.holdIfElected(func() { c.machine.ReportProblems(from, f) })
		return
	}
	c.machine.ReportProblems(from, f)
}

// holdIfElected calls deliver when this replica starts to serve, if it has already won its election.
func (c *coreReplica) holdIfElected(deliver func()) {
	const heldMax = 2 * core.NodesMax // a report and the findings of each node
	if r := c.loop.replicas[kv.SystemPartition]; r != nil && r.group.Leads() && len(c.earlyReports) < heldMax {
		c.earlyReports = append(c.earlyReports, earlyReport{r.group.Term(), deliver})
	}
}

// sendRegistry sends the node registry to a node whose report shows that it has no healthy replica
// of the core.
func (c *coreReplica) sendRegistry(to kv.NodeID, r *core.Report) {
	system := func(x core.ReplicaRef) bool { return x.Partition == kv.SystemPartition }
	if to == c.loop.id.Node || r.Loop != 0 || !r.Complete {
		return
	}
	if slices.ContainsFunc(r.Held, system) && !slices.ContainsFunc(r.Damaged, system) {
		return
	}
	c.loop.send(to, Message{Registry: &Registry{Nodes: c.machine.Nodes()}})
}

func (c *coreReplica) orderDone(from kv.NodeID, d *core.OrderDone) {
	if r := c.loop.replicas[kv.SystemPartition]; r != nil && r.leading {
		c.machine.OrderDone(from, *d)
	}
}

// announce passes the node registry to the host whenever the core's state has changed.
func (c *coreReplica) announce() {
	if c.machine.Revision() == c.announced {
		return
	}
	c.announced = c.machine.Revision()
	if c.locator.isMember() {
		c.locator.learn(c.machine.Nodes())
	}
}

// self returns this node's entry in the node registry.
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
	admins, timestamps := c.machine.Waiting()
	return []Gauge{
		{"timestamp requests waiting at the oracle", int64(timestamps), core.TimestampWaitersMax, 0},
		{"admin requests of the core", int64(admins), core.AdminWaitingMax, 0},
	}
}
