package core

import (
	"github.com/kvd-db/kvd/kv"
)

// leadership holds the volatile state of the core's leader, from Lead to Unlead. Each part owns its
// state and has a named field for every other part that it uses.
type leadership struct {
	env    leaderEnv
	oracle *oracle
	time   timeKeeping

	partitions partitionTable
	events     eventLog
	members    members
	versions   versions
	policies   policies
	orders     orders
	drops      drops
	operators  operators
	splits     splits
	plans      plans
	holds      holds
	reports    reports
	admin      adminRequests
}

// leaderEnv holds the options, the sink and the clocks that all parts of a leader share.
type leaderEnv struct {
	opts   Options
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
		env:    leaderEnv{opts: m.opts, sink: m.sink, term: term},
		oracle: newOracle(s.bound),
		time:   timeKeeping{founder: s.bound == 0},
	}
	l.partitions = newPartitionTable()
	l.events = eventLog{env: &l.env, state: s, oracle: l.oracle, partitions: &l.partitions, members: &l.members}
	l.members = members{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, operators: &l.operators,
		nodes: map[kv.NodeID]*nodeState{},
	}
	l.versions = versions{env: &l.env, state: s, members: &l.members}
	l.policies = policies{env: &l.env, state: s, partitions: &l.partitions, events: &l.events}
	l.orders = orders{
		env: &l.env, state: s, partitions: &l.partitions, members: &l.members, drops: &l.drops,
		operators: &l.operators,
		finishing: map[kv.KeyspaceID]kv.Instant{},
	}
	l.drops = drops{
		env: &l.env, state: s, partitions: &l.partitions, members: &l.members, orders: &l.orders,
		sealing: map[kv.KeyspaceID]*sealing{}, unresolved: map[kv.PartitionID]unresolvedAt{},
	}
	l.operators = operators{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, members: &l.members,
		splits: &l.splits, admin: &l.admin,
	}
	l.splits = splits{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, versions: &l.versions,
		operators: &l.operators, reports: &l.reports, admin: &l.admin,
		early: map[kv.PartitionID]earlyReport{},
	}
	l.plans = plans{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, members: &l.members,
		operators: &l.operators, splits: &l.splits,
	}
	l.holds = holds{
		env: &l.env, state: s, oracle: l.oracle, admin: &l.admin,
		since: s.bound,
	}
	l.reports = reports{
		env: &l.env, state: s, partitions: &l.partitions, events: &l.events, members: &l.members,
		versions: &l.versions, orders: &l.orders, splits: &l.splits, holds: &l.holds, admin: &l.admin,
	}
	l.admin = adminRequests{
		env: &l.env, state: s, partitions: &l.partitions, members: &l.members, versions: &l.versions,
		policies: &l.policies, operators: &l.operators,
		waiting: map[RequestID]*waiting{}, proposals: map[uint64]*waiting{},
		awaitingLeader: map[kv.PartitionID]*waiting{},
	}
	return l
}
