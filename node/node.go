package node

import (
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// Node is one loop of a server, of which many have one only. It belongs to one goroutine.
type Node struct {
	loop        loop
	core        coreLink
	maintenance maintenance
	health      health
	requests    requests
	admin       admin
	remote      remoteRequests
	reads       reads
	closed      closedTimestamps
	draws       draws
	applies     applies
	leading     leading
	lifecycle   lifecycle
	tickAt      kv.Instant // next slow tick
}

// coreLink is what this node has to do with the cluster's core.
type coreLink struct {
	replica coreReplica // here, if there is one
	locator coreLocator
	reports coreReports
	load    loadReports
	orders  coreOrders
}

// maintenance is what a loop does for its replicas now and then, whatever is asked of them.
type maintenance struct {
	sizes   sizes
	garbage garbageCollection
	log     logTruncation
	checks  checks
}

// closedTimestamps are up to where partitions are closed, by leaders here and elsewhere.
type closedTimestamps struct {
	sender   closedSender
	receiver closedReceiver
}

// remoteRequests are what partitions on different nodes, or in different loops, ask each other.
type remoteRequests struct {
	outbound outboundRequests
	inbound  inboundRequests
}

// reads are those that are answered from the engine.
type reads struct {
	leader   leaderReads
	follower followerReads
}

// leading is what the replicas that lead do beyond answering.
type leading struct {
	terms    leaderships
	proposer proposer
	changes  replicaChanges
	splits   splits
}

// lifecycle is how replicas come and go.
type lifecycle struct {
	creations  creations
	tombstones tombstones
	damage     damage
	snapshots  snapshots
}

// New starts a node from what its disk holds. The incarnation in id must be durable.
func New(now kv.Instant, cfg Config, id Identity, boot Boot) (*Node, error) {
	if err := cfg.Replication.Validate(); err != nil {
		return nil, err
	}
	n := &Node{loop: loop{now: now, id: id, cfg: cfg, replicas: map[kv.PartitionID]*replica{}, out: &Effects{}}}
	n.assemble()
	n.loop.id.Loops = max(id.Loops, 1)
	if id.Speaks == 0 {
		n.loop.id.Speaks = kv.VersionNewest
	}
	n.loop.rng = rand.New(rand.NewPCG(cfg.Seed, uint64(id.Loop)<<56|id.Incarnation<<16|uint64(id.Node)))
	n.draws.seq = id.Incarnation << 32 // a grant that an earlier life asked for is nobody's (B1)
	n.loop.groups = replication.NewSet(now, replication.Options{
		Self: id.Node, Incarnation: id.Incarnation, Fresh: id.Fresh, Params: cfg.Replication, Flow: cfg.Flow,
		Loop: id.Loop, Loops: id.Loops, Cache: wal.NewCache(cfg.EntryCacheBytes), Logger: raftLogger{},
	}, env{n})
	cfg.Core.Self = id.Node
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
		n.lifecycle.creations.formCore(id.Founders) // also when the first attempt was cut short by a crash
	}
	return n, nil
}

// at begins an event: the clock moves and promises lapse before anything is looked at (L4).
func (n *Node) at(now kv.Instant) {
	n.loop.now = max(n.loop.now, now)
	n.loop.groups.Advance()
}

const (
	tickEvery      = 10 * time.Millisecond
	quietTickEvery = 50 * time.Millisecond // at most
)

// TickEvery is how often Tick should come as things are now: seldom while nothing is under way that a tick
// would let go on. Waking up is most of what an idle node costs.
func (n *Node) TickEvery() time.Duration {
	if !n.loop.groups.Quiet() || !n.draws.idle() || !n.remote.outbound.idle() || !n.applies.idle() {
		return tickEvery
	}
	return min(quietTickEvery, n.loop.cfg.Replication.HeartbeatInterval/2)
}

// Tick is the passing of time; wallMillis is the wall clock, in ms since the Unix epoch.
func (n *Node) Tick(now kv.Instant, wallMillis int64) {
	n.at(now)
	n.loop.groups.Tick()
	n.draws.tick()
	n.remote.outbound.tick()
	n.applies.tick()
	const slowTick = kv.Instant(45 * time.Millisecond) // less than quietTickEvery: each of those is one
	if n.loop.now < n.tickAt {
		return
	}
	n.tickAt = n.loop.now + slowTick
	n.loop.out.LeaderChanges = n.loop.groups.LeaderChanges()
	n.loop.releaseAllSends()
	n.core.replica.tick(wallMillis, n.draws.grantedAt)
	n.leading.terms.tick()
	n.core.locator.tick()
	n.requests.tick()
	n.reads.follower.tick()
	n.closed.sender.tick()
	n.maintenance.checks.tick()
	n.lifecycle.snapshots.tick()
	n.lifecycle.damage.tick()
	n.core.reports.tick()
	n.maintenance.sizes.tick()
	n.maintenance.log.tick()
	n.maintenance.garbage.tick()
}

// Flush ends a turn: what was queued is packed and proposed, raft is asked, and everything
// that the turn caused is returned.
func (n *Node) Flush(now kv.Instant) *Effects {
	n.at(now)
	n.leading.splits.advance()
	n.leading.proposer.propose()
	n.loop.groups.Drain()
	n.leading.proposer.propose() // what committed entries let go on
	n.loop.groups.Drain()
	n.closed.sender.publish()
	n.draws.send()
	n.core.replica.announce()
	n.core.locator.sendToLoops()
	n.loop.releaseSends()
	out := n.loop.out
	n.loop.out = &Effects{}
	return out
}

// Recycle takes back the slices of effects that are done with.
func (n *Node) Recycle(e *Effects) {
	if len(n.loop.out.Sends)+len(n.loop.out.Appends)+len(n.loop.out.Applies)+len(n.loop.out.Reads)+len(n.loop.out.Replies) > 0 {
		return
	}
	clear(e.Sends)
	clear(e.Appends)
	clear(e.Applies)
	clear(e.Reads)
	clear(e.Replies)
	n.loop.out.Sends, n.loop.out.Appends, n.loop.out.Applies, n.loop.out.Reads, n.loop.out.Replies = e.Sends[:0], e.Appends[:0], e.Applies[:0], e.Reads[:0], e.Replies[:0]
}

// Info is the registry entry of this node.
func (n *Node) Info() kv.NodeInfo { return n.core.replica.self() }

// Answered is when the oracle last answered a draw of this loop, in this life; 0 = never. Loop 0 asks every second or so.
func (n *Node) Answered() kv.Instant { return n.draws.grantedAt }

// Observed is the newest timestamp that the node knows to have been drawn.
func (n *Node) Observed() kv.Timestamp { return n.loop.observed }

// Lease tells the simulator what a replica believes of its lease.
func (n *Node) Lease(p kv.PartitionID) (term kv.Term, until kv.Instant, leads bool) {
	g := n.loop.groups.Group(p)
	if g == nil {
		return 0, 0, false
	}
	return g.Term(), g.LeaseUntil(), g.Leads()
}

// Unfinished tells the simulator what a replica has in hand: nothing if nobody waits, and all that is committed is applied.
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

// Elections are the leaderships that began here since the last call.
func (n *Node) Elections() []replication.Election { return n.loop.groups.Elections() }

// LeadershipsWon is how many this loop has won since its start.
func (n *Node) LeadershipsWon() int64 { return n.loop.groups.LeadershipsWon() }
