package node

import (
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// Node is the state of one event loop. Most servers run only one. A Node must be used by a single
// goroutine.
type Node struct {
	loop             loop
	core             coreLink
	maintenance      maintenance
	health           health
	space            space
	retention        retention
	expiries         expiries
	requests         requests
	throttle         throttle
	admin            admin
	remote           remoteRequests
	reads            reads
	closed           closedTimestamps
	timestamps       timestampRequests
	clientTimestamps clientTimestamps
	applies          applies
	leading          leading
	lifecycle        lifecycle
	tickAt           kv.Instant // when Tick next runs its less frequent work (see slowTick)
}

// coreLink groups the components that interact with the cluster's core.
type coreLink struct {
	replica  coreReplica // the local replica, if there is one
	locator  coreLocator
	reports  coreReports
	load     loadReports
	orders   coreOrders
	problems problemReporter
}

// maintenance groups the periodic background work on replicas.
type maintenance struct {
	sizes       sizes
	garbage     garbageCollection
	log         logTruncation
	checks      checks
	comparisons comparisons
}

// closedTimestamps groups the sending and receiving of closed timestamps.
type closedTimestamps struct {
	sender   closedSender
	receiver closedReceiver
}

// remoteRequests groups the requests between partitions, which may be on different nodes or loops.
type remoteRequests struct {
	outbound outboundRequests
	inbound  inboundRequests
}

// reads groups the reads that are served from the engine.
type reads struct {
	leader   leaderReads
	follower followerReads
}

// leading groups the work of leaders other than serving requests.
type leading struct {
	terms    leaderships
	proposer proposer
	changes  replicaChanges
	splits   splits
}

// lifecycle groups the creation, repair and destruction of replicas.
type lifecycle struct {
	creations  creations
	tombstones tombstones
	damage     damage
	snapshots  snapshots
	merges     merges
}

// New starts a node from the state recovered from disk. The incarnation in id must already be
// durable.
func New(now kv.Instant, cfg Config, id Identity, boot Boot) (*Node, error) {
	if err := cfg.Replication.Validate(); err != nil {
		return nil, err
	}
	n := &Node{loop: loop{now: now, id: id, cfg: cfg, replicas: map[kv.PartitionID]*replica{}, out: &Effects{}}}
	n.assemble()
	n.loop.id.Loops = max(id.Loops, 1)
	if id.Supported == 0 {
		n.loop.id.Supported = kv.VersionNewest
	}
	n.loop.rng = rand.New(rand.NewPCG(cfg.Seed, uint64(id.Loop)<<56|id.Incarnation<<16|uint64(id.Node)))
	// An oracle response to a request from before the restart must match no new request (B1).
	n.timestamps.seq = id.Incarnation << 32
	n.loop.groups = replication.NewSet(now, replication.Options{
		Self: id.Node, Incarnation: id.Incarnation, Fresh: id.Fresh,
		Leases: cfg.Leases, Params: cfg.Replication, Flow: cfg.Flow,
		Loop: id.Loop, Loops: id.Loops, Cache: wal.NewCache(cfg.EntryCacheBytes), Logger: raftLogger{},
	}, env{n})
	cfg.Core.Self = id.Node
	cfg.Core.Leases = cfg.Leases
	n.core.replica.machine = core.New(cfg.Core, coreSink{n})
	if err := n.lifecycle.creations.loadSystem(boot); err != nil {
		return nil, err
	}
	for _, p := range id.Peers {
		n.loop.groups.Connect(p.ID)
	}
	for _, p := range n.core.replica.machine.Nodes() {
		n.loop.groups.Connect(p.ID)
	}
	if err := n.lifecycle.creations.boot(boot); err != nil {
		return nil, err
	}
	if n.loop.owns(kv.SystemPartition) && !n.lifecycle.creations.has(kv.SystemPartition) {
		// This also repeats a creation of the core's replica that a crash interrupted.
		n.lifecycle.creations.formCore(id.Founders)
	}
	return n, nil
}

// at must be called at the start of every event. It advances the clock and expires promises of
// support before anything else happens (L4).
func (n *Node) at(now kv.Instant) {
	n.loop.now = max(n.loop.now, now)
	n.loop.groups.Advance()
}

const (
	tickEvery      = 10 * time.Millisecond
	quietTickEvery = 50 * time.Millisecond // longest interval between ticks, used while the node is idle
)

// TickEvery returns the interval at which the host should currently call Tick. The interval is
// longer while no work depends on ticks, because wakeups are most of the cost of an idle node.
func (n *Node) TickEvery() time.Duration {
	if n.timestamps.paused() {
		return pacingTick
	}
	idle := n.loop.groups.Quiet() && n.timestamps.idle() && n.remote.outbound.idle() && n.applies.idle()
	if !idle || !n.throttle.idle() {
		return tickEvery
	}
	return min(quietTickEvery, n.loop.cfg.Replication.HeartbeatInterval/2)
}

// Tick runs the node's timers. wallMillis is the wall clock in milliseconds since the Unix epoch.
func (n *Node) Tick(now kv.Instant, wallMillis int64) {
	n.at(now)
	n.loop.groups.OracleResponds(n.timestamps.served())
	n.loop.groups.Tick()
	n.timestamps.tick()
	n.remote.outbound.tick()
	n.applies.tick()
	n.throttle.tick()
	// The remaining work runs only once per slowTick. That is shorter than quietTickEvery, so an
	// idle node runs it at every tick.
	const slowTick = kv.Instant(45 * time.Millisecond)
	if n.loop.now < n.tickAt {
		return
	}
	n.tickAt = n.loop.now + slowTick
	n.loop.out.LeaderChanges = n.loop.groups.LeaderChanges()
	n.loop.releaseAllSends()
	n.core.replica.tick(wallMillis, n.timestamps.receivedAt)
	n.expiries.tick(wallMillis)
	n.leading.terms.tick()
	n.core.locator.tick()
	n.requests.tick()
	n.reads.follower.tick()
	n.closed.sender.tick()
	n.maintenance.checks.tick()
	n.maintenance.comparisons.tick()
	n.lifecycle.snapshots.tick()
	n.lifecycle.damage.tick()
	n.core.reports.tick()
	n.maintenance.sizes.tick()
	n.maintenance.log.tick()
	n.maintenance.garbage.tick()
}

// Flush ends an event-loop iteration. It proposes the queued commands, processes Raft's output, and
// returns all effects of the iteration.
//
// The order of the steps matters. Splits go first, because they may propose an entry or unblock
// writers. Closed timestamps follow the proposals, because the published index must cover every
// command that has a lower timestamp (G1). The timestamp requests are sent after that, so that one
// batch has those of all earlier steps. Deferred messages come after all others, with which they
// travel.
func (n *Node) Flush(now kv.Instant) *Effects {
	n.at(now)
	n.leading.splits.advance()
	n.lifecycle.merges.report()
	n.leading.proposer.propose()
	n.loop.groups.Drain()
	n.loop.groups.ConfirmLeaders(n.loop.observed)
	n.leading.proposer.propose() // commands that the committed entries and confirmations have unblocked
	n.loop.groups.Drain()
	n.closed.sender.publish()
	n.timestamps.send()
	n.core.replica.announce()
	n.core.locator.sendToLoops()
	n.loop.releaseSends()
	n.maintenance.comparisons.started(n.loop.out.Digests)
	out := n.loop.out
	n.loop.out = &Effects{}
	return out
}

// Recycle returns processed effects to the node, which reuses their slices.
func (n *Node) Recycle(e *Effects) {
	out := n.loop.out
	// Events since the last Flush have already added effects, which the old slices would replace.
	if len(out.Sends)+len(out.Appends)+len(out.Applies)+len(out.Reads)+len(out.Replies) > 0 {
		return
	}
	clear(e.Sends)
	clear(e.Appends)
	clear(e.Applies)
	clear(e.Reads)
	clear(e.Replies)
	out.Sends = e.Sends[:0]
	out.Appends = e.Appends[:0]
	out.Applies = e.Applies[:0]
	out.Reads = e.Reads[:0]
	out.Replies = e.Replies[:0]
}

// Info returns this node's entry in the node registry.
func (n *Node) Info() kv.NodeInfo { return n.core.replica.self() }

// Answered returns when this loop last received a timestamp from the oracle, or 0 if it has
// received none since startup. Loop 0 requests one about once per second.
func (n *Node) Answered() kv.Instant { return n.timestamps.receivedAt }

// Observed returns the newest timestamp that the node knows the oracle to have allocated.
func (n *Node) Observed() kv.Timestamp { return n.loop.observed }

// Lease returns a replica's own view of its term, lease and leadership. The simulator uses it.
func (n *Node) Lease(p kv.PartitionID) (term kv.Term, until kv.Instant, leads bool) {
	g := n.loop.groups.Group(p)
	if g == nil {
		return 0, 0, false
	}
	return g.Term(), g.LeaseUntil(), g.Leads()
}

// Unfinished returns the number of a replica's pending requests and commands, and of its pending
// applies. Both are 0 if no request is waiting and all committed entries are applied. The simulator
// uses it.
func (n *Node) Unfinished(p kv.PartitionID) (waiting, applies int) {
	r := n.loop.replicas[p]
	if r == nil {
		return 0, 0
	}
	if r.leading && r.server != nil {
		commands, _ := r.server.Inflight()
		waiting = r.server.Waiting() + commands
	}
	return waiting, r.applying.batches
}

// Elections returns the elections that this loop's replicas have won since the last call.
func (n *Node) Elections() []replication.Election { return n.loop.groups.Elections() }

// LeadershipsWon returns the number of elections that this loop's replicas have won since startup.
func (n *Node) LeadershipsWon() int64 { return n.loop.groups.LeadershipsWon() }
