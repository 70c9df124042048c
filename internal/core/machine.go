package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/placement"
)

// Machine is the core's state machine on one node. It holds the applied state and, while the node
// leads the system partition, the leader's volatile state. Only the node's event loop may use it.
type Machine struct {
	opts    Options
	sink    Sink
	state   *state
	applied kv.LogIndex // last entry with commands; 0 if none since startup
	lead    *leadership // nil unless this node is the leader
	clock   *clock
	// handovers counts this node's moves of the core's leader, each of which ends its leadership.
	handovers crossings
}

// New returns a machine with empty state. Use Load to restore stored state.
func New(opts Options, sink Sink) *Machine {
	m := &Machine{opts: opts.withDefaults(), sink: sink, state: newState(), clock: &clock{}}
	m.clock.peers = map[kv.NodeID]reading{}
	return m
}

// Apply applies one committed entry, and returns the system keys to write, in order. Entries must
// be applied in log order. Apply is deterministic and atomic. An error, of kind Corruption, means
// that this node cannot continue to serve the system partition.
func (m *Machine) Apply(index kv.LogIndex, term kv.Term, data []byte) ([]Write, error) {
	invariant.Check(index > m.applied, "entries must be applied in order: got %d after %d", index, m.applied)
	commands, err := unpackCommands(data)
	if err != nil {
		return nil, err
	}
	m.applied = index
	s := m.state
	s.out = nil
	revision := s.revision
	for _, p := range commands {
		before := len(s.out)
		res := p.command.apply(s)
		if len(s.out) > before {
			s.revision++
		}
		if m.lead != nil {
			m.commandApplied(p, res, term, len(s.out) > before)
		}
	}
	if s.revision != revision {
		s.put(keyRevision, appendNumber(nil, uint64(s.revision)))
	}
	out := s.out
	s.out = nil
	return out, nil
}

// commandApplied passes a command that was just applied to the components that run on the leader.
func (m *Machine) commandApplied(p proposed, res result, term kv.Term, changed bool) {
	m.lead.merges.commandApplied(p.command, res) // before stateChanged forgets the merged partitions
	if changed {
		m.stateChanged(res)
		m.lead.events.addNodeChange(p.command, res)
		m.lead.policies.commandApplied(p.command)
	}
	if c, ok := p.command.(*forgetNode); ok && changed {
		delete(m.lead.nodes.byID, c.Node)
	}
	// The rest applies only to this leader's own commands. Proposal numbers start over with each
	// leadership, and the oracle may use only a bound from its own term.
	if term != m.lead.env.term {
		return
	}
	switch c := p.command.(type) {
	case *initCluster:
		m.startClock()
	case *extendBound:
		m.boundApplied()
	case *recordComparison:
		if c.Alarm.text == "" {
			m.lead.comparisons.forget(c.Partition)
		}
	case *recordTime:
		m.timeRecorded(c)
	}
	m.lead.admin.commandApplied(p.number, res)
}

// Lead starts a leadership. The node must lead the system partition in the given term, and must
// have applied an entry of that term.
func (m *Machine) Lead(term kv.Term) {
	invariant.Check(m.lead == nil, "leadership of term %d started before the previous leadership ended", term)
	m.lead = m.newLeadership(term)
	m.lead.versions.raiseToFloor()
	m.startClock()
	m.startLeadership()
}

// EndLeadership ends a leadership. It fails all pending admin requests as Ambiguous, and discards
// the volatile state.
func (m *Machine) EndLeadership() {
	if m.lead == nil {
		return
	}
	l := m.lead
	m.lead = nil
	for _, id := range sortedKeys(l.admin.waiting) {
		m.sink.Reply(id, nil, kv.Errorf(kv.Ambiguous,
			"%s: the core's leader changed before the request completed; check whether it took effect",
			l.admin.waiting[id].label))
	}
}

// Leads reports whether the machine is between Lead and EndLeadership.
func (m *Machine) Leads() bool { return m.lead != nil }

// Tick advances time. It should be called about every 50 ms, whether or not the machine is the
// leader. now is the node's monotonic clock, and wallMillis is its wall clock in milliseconds since
// the Unix epoch.
func (m *Machine) Tick(now kv.Instant, wallMillis int64) {
	m.clock.tick(now, wallMillis)
	m.queryClocks()
	if m.lead == nil {
		return
	}
	m.advance(now)
	m.lead.orders.sendLeft = ordersPerTickMax
	m.keepTime()
	m.lead.closings.tick()
	m.lead.orders.send()
	m.lead.operators.tick()
	m.lead.merges.tick()
	m.lead.splits.tick()
	m.lead.comparisons.tick()
	m.lead.events.flush()
	if m.lead.env.now >= m.lead.nextRoundAt {
		m.lead.nextRoundAt = m.lead.env.now.Add(m.opts.PlanEvery)
		m.lead.orders.finishKeyspaces()
		m.lead.drops.expireReports()
		m.lead.merges.plan()
		m.lead.splits.finish()
		m.lead.nodes.retireNodes()
		m.lead.nodes.settleDisplacements()
		m.lead.nodes.forgetReplaced()
		m.lead.nodes.resizeCore()
		m.lead.versions.maybeRaise()
		m.lead.nodes.logLivenessChanges()
		m.lead.nodes.updateOverload()
		m.lead.nodes.expireWorkMoves()
		m.lead.plans.due = true
	}
}

// InitCluster proposes to create the cluster if it does not exist yet. The command registers the
// founders with their IDs and Core flags, the system partition as SystemDescriptor describes it,
// and the keyspace "default". replicas is the target number of voters for a data partition, and
// must be odd. v is the version for which all founders have marked their stores. The cluster has it
// from the start, even if it loses a node at once. InitCluster may be called repeatedly until
// Initialized returns true.
func (m *Machine) InitCluster(clusterID uint64, founders []kv.NodeInfo, replicas int, v kv.Version) error {
	if m.lead == nil || m.state.cluster != nil {
		return nil
	}
	cmd, err := newInitCluster(clusterID, founders, replicas)
	if err != nil {
		return err
	}
	if v >= kv.VersionSafeDefaults && replicas > 1 && len(founders) == pairNodes { // rule Z21
		cmd.Default.Placement = placement.Place(asCandidates(cmd.Founders), 1, pairNodes)
	}
	m.lead.env.propose(cmd)
	m.lead.env.propose(&raiseVersion{Version: v})
	return nil
}

// Initialized reports whether the command from InitCluster has been applied.
func (m *Machine) Initialized() bool { return m.state.cluster != nil }

// ClusterID returns the cluster's ID, or 0 if the cluster is not initialized.
func (m *Machine) ClusterID() uint64 { return m.state.clusterID() }

// Revision returns the number of applied commands that changed the state.
func (m *Machine) Revision() kv.Revision { return m.state.revision }

// Version returns the applied cluster version.
func (m *Machine) Version() kv.Version { return m.state.version }

// Bound returns the applied upper bound on timestamps. Every granted timestamp is below it.
func (m *Machine) Bound() kv.Timestamp { return m.state.bound }

// Node returns a node's registry entry.
func (m *Machine) Node(id kv.NodeID) (kv.NodeInfo, bool) { return m.state.node(id) }

// Nodes returns all registry entries sorted by ID, including replaced nodes.
func (m *Machine) Nodes() []kv.NodeInfo { return m.state.nodeList() }

// Silent returns the IDs of the nodes that have not reported for at least d, in ascending order. It
// omits replaced nodes, and returns nil unless the machine is the leader.
func (m *Machine) Silent(d time.Duration) (ids []kv.NodeID) {
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if m.lead != nil && !n.Replaced && m.lead.nodes.silence(n.ID) >= d {
			ids = append(ids, n.ID)
		}
		return true
	})
	return ids
}

// Descriptor returns the latest applied descriptor of a partition. The caller must not modify it.
func (m *Machine) Descriptor(p kv.PartitionID) (*kv.Descriptor, bool) { return m.state.partition(p) }

// Locate returns the latest applied descriptor whose span contains key. The caller must not modify
// it.
func (m *Machine) Locate(key kv.Key) (*kv.Descriptor, bool) {
	if _, d := m.state.around(key); d != nil && d.Span.Contains(key) {
		return d, true
	}
	return nil, false
}

// Keyspace looks up a keyspace by name.
func (m *Machine) Keyspace(name string) (kv.Keyspace, bool) { return m.state.keyspaceNamed(name) }

// CoreVoters returns the nodes that vote in the system partition, in order of replica ID.
func (m *Machine) CoreVoters() []kv.NodeID { return m.state.coreVoters() }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
