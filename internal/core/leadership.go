package core

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// leadership holds the volatile state of the core's leader, from Lead to EndLeadership. Each part
// owns its state and has a named field for every other part that it uses.
type leadership struct {
	env    leaderEnv
	oracle *oracle
	time   timeKeeping

	partitions  partitionTable
	events      eventLog
	nodes       nodeTable
	versions    versions
	policies    policies
	orders      orders
	drops       drops
	operators   operators
	splits      splits
	merges      merges
	plans       plans
	holds       holds
	reports     reports
	comparisons comparisons
	admin       adminRequests
	closings    closings
	roster      roster

	nextRoundAt kv.Instant // when the next round of periodic work is due
}

// leaderEnv holds the options, the sink and the clocks that all parts of a leader share.
type leaderEnv struct {
	opts   Options
	prefer placement.Preferences // parsed from opts
	sink   Sink
	term   kv.Term
	now    kv.Instant // time of the last tick
	ticked bool       // false until now is set
	// listened measures how long this leader has been receiving reports. Node liveness is based on
	// this clock. It excludes pauses of the leader itself, which would otherwise make every node
	// appear unresponsive.
	listened kv.Instant
}

// propose proposes a command whose result no request waits for.
func (e *leaderEnv) propose(c command) { e.sink.Propose(encodeCommand(proposed{command: c})) }

// newLeadership creates the parts of a leader and connects them. The parts can keep a pointer to
// the applied state, because Load never replaces it on a leader.
func (m *Machine) newLeadership(term kv.Term) *leadership {
	s := m.state
	l := &leadership{
		env: leaderEnv{
			opts:   m.opts,
			prefer: placement.ParsePreferences(m.opts.PreferLeaders),
			sink:   m.sink,
			term:   term,
		},
		oracle: newOracle(s.bound),
		time:   timeKeeping{founder: s.bound == 0},
	}
	l.partitions = newPartitionTable()
	l.events = eventLog{env: &l.env, state: s, oracle: l.oracle, partitions: &l.partitions, nodes: &l.nodes}
	l.nodes = nodeTable{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, operators: &l.operators,
		byID: map[kv.NodeID]*nodeState{},
	}
	l.versions = versions{env: &l.env, state: s, nodes: &l.nodes}
	l.policies = policies{env: &l.env, state: s, partitions: &l.partitions, events: &l.events}
	l.orders = orders{
		env: &l.env, state: s, partitions: &l.partitions, nodes: &l.nodes, drops: &l.drops,
		operators: &l.operators, merges: &l.merges,
		finishing: map[kv.KeyspaceID]kv.Instant{},
	}
	l.drops = drops{
		env: &l.env, state: s, partitions: &l.partitions, nodes: &l.nodes, orders: &l.orders,
		sealing: map[kv.KeyspaceID]*sealing{}, unresolved: map[kv.PartitionID]unresolvedReport{},
	}
	l.operators = operators{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, nodes: &l.nodes,
		splits: &l.splits, merges: &l.merges, admin: &l.admin,
	}
	l.splits = splits{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events,
		operators: &l.operators, reports: &l.reports, admin: &l.admin,
		early: map[kv.PartitionID]earlyReport{},
	}
	l.merges = merges{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, nodes: &l.nodes,
		operators: &l.operators, admin: &l.admin,
	}
	l.plans = plans{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, nodes: &l.nodes,
		operators: &l.operators, splits: &l.splits, handovers: &m.handovers,
	}
	l.holds = holds{
		env: &l.env, state: s, oracle: l.oracle, admin: &l.admin,
		since: s.bound, named: map[uint64]namedHold{},
	}
	l.reports = reports{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, nodes: &l.nodes,
		versions: &l.versions, orders: &l.orders, splits: &l.splits, holds: &l.holds, admin: &l.admin,
	}
	l.comparisons = comparisons{
		holds: &l.holds,
		env:   &l.env, state: s, oracle: l.oracle, partitions: &l.partitions, nodes: &l.nodes,
		unsettled: map[kv.PartitionID]unsettled{}, suspected: map[kv.PartitionID]bool{},
	}
	l.admin = adminRequests{
		env: &l.env, state: s, partitions: &l.partitions, nodes: &l.nodes,
		policies: &l.policies, operators: &l.operators, oracle: l.oracle, closings: &l.closings,
		waiting: map[RequestID]*pendingRequest{}, proposals: map[uint64]*pendingRequest{},
		awaitingLeader: map[kv.PartitionID]*pendingRequest{},
	}
	l.closings = closings{env: &l.env, state: s, drops: &l.drops, admin: &l.admin}
	l.roster = roster{
		env: &l.env, state: s, partitions: &l.partitions, nodes: &l.nodes, operators: &l.operators,
		plans: &l.plans, admin: &l.admin,
		removalRequestedAt: map[kv.NodeID]kv.Instant{},
	}
	return l
}

const (
	// listenGapMax is the longest interval between two ticks that counts as time spent listening. A
	// longer interval means that the leader itself was paused.
	listenGapMax = kv.Instant(200 * time.Millisecond)
	// proposalRetry is the delay before a command that has had no effect yet is proposed again.
	proposalRetry = kv.Instant(2 * time.Second)
)

// startLeadership resumes the orders that were in progress when the leader changed. It also starts
// the liveness timeout of every node.
func (m *Machine) startLeadership() {
	m.lead.versions.founding = m.state.cluster == nil
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		m.lead.nodes.node(n.ID)
		return true
	})
	m.state.partitions.Ascend(func(d *kv.Descriptor) bool {
		m.lead.orders.sync(d)
		return true
	})
	m.lead.events.restore()
}

// advance updates the leader's clocks at a tick.
func (m *Machine) advance(now kv.Instant) {
	if m.lead.env.ticked {
		m.lead.env.listened += min(max(now-m.lead.env.now, 0), listenGapMax)
	} else {
		m.lead.nextRoundAt = now.Add(m.opts.SuspectAfter) // give all nodes time to report first
		for _, o := range m.lead.operators.running {
			o.progressAt = now
			o.startedAt = now
		}
	}
	m.lead.env.now = now
	m.lead.env.ticked = true
}

// stateChanged updates the leader's parts after a command has changed the applied state.
func (m *Machine) stateChanged(res result) {
	for _, p := range res.touched {
		d, ok := m.state.partition(p)
		if !ok || m.state.dropped(d) {
			m.lead.admin.partitionDropped(p)
		}
		if ok {
			m.lead.orders.sync(d)
		} else {
			m.lead.orders.forgetPartition(p)
			m.lead.comparisons.forget(p)
		}
	}
	if res.upperHalf != 0 {
		m.lead.splits.applied(res.touched[0], res.upperHalf)
	}
	if k, _ := m.state.keyspace(res.keyspace); k.Sealing {
		m.lead.drops.driveSealing(k)
	}
	m.lead.reports.refreshDamaged(res.touched)
	m.lead.orders.send()
}
