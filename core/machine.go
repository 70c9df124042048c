package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/invariant"
	"github.com/kvd-db/kvd/kv"
)

// Machine is the consistent core on one node: the applied state, and, while the node leads
// the system partition, what its leader knows and does. It belongs to the node's loop.
type Machine struct {
	opts    Options
	sink    Sink
	state   *state
	applied kv.LogIndex // of the newest entry with commands; 0 = none since the start
	lead    *leadership // nil while not leading
	clock   *clock
}

// New is a machine without any state; see Load.
func New(opts Options, sink Sink) *Machine {
	m := &Machine{opts: opts.withDefaults(), sink: sink, state: newState(), clock: &clock{}}
	m.clock.sink, _ = sink.(ClockSink)
	m.clock.peers = map[kv.NodeID]reading{}
	return m
}

// Apply changes the state by one committed entry, in the order of the log. It returns the
// system keys to write, in order. It is deterministic, and all or nothing: an error, of Kind Corruption,
// means that this node cannot go on with the system partition.
func (m *Machine) Apply(index kv.LogIndex, term kv.Term, data []byte) ([]Write, error) {
	invariant.Check(index > m.applied, "entries are applied in order: %d after %d", index, m.applied)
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

// commandApplied passes an applied command on to the leader's side.
func (m *Machine) commandApplied(p proposed, res result, term kv.Term, changed bool) {
	if changed {
		m.stateChanged(res)
		m.lead.events.addNodeChange(p.command, res)
		m.lead.policies.commandApplied(p.command)
	}
	if c, ok := p.command.(*forgetNode); ok && changed {
		delete(m.lead.members.nodes, c.Node)
	}
	if term != m.lead.env.term {
		return
	}
	switch c := p.command.(type) {
	case *initCluster:
		m.startClock()
	case *extendBound:
		m.boundApplied()
	case *recordTime:
		m.timeRecorded(c)
	}
	m.lead.admin.commandApplied(p.number, res)
}

// Lead begins leadership: this node leads the system partition in term, and has applied an
// entry of that term.
func (m *Machine) Lead(term kv.Term) {
	invariant.Check(m.lead == nil, "leadership of term %d begins, but that of the term before has not ended", term)
	m.lead = m.newLeadership(term)
	m.startClock()
	m.startLeadership()
}

// Unlead ends leadership: all that wait are answered, and what is volatile is forgotten.
func (m *Machine) Unlead() {
	if m.lead == nil {
		return
	}
	l := m.lead
	m.lead = nil
	for _, id := range sortedKeys(l.admin.waiting) {
		m.sink.Reply(id, nil, kv.Errorf(kv.Ambiguous, "%s: the core's leader changed meanwhile; look whether it is done", l.admin.waiting[id].label))
	}
}

// Leads reports whether the machine is between Lead and Unlead.
func (m *Machine) Leads() bool { return m.lead != nil }

// Tick is the passing of time, every 50 ms or so, whether the machine leads or not. now is the node's
// monotonic clock, and wallMillis its wall clock in milliseconds since the Unix epoch.
func (m *Machine) Tick(now kv.Instant, wallMillis int64) {
	m.clock.tick(now, wallMillis)
	m.queryClocks()
	if m.lead == nil {
		return
	}
	m.advance(now)
	m.lead.orders.sendLeft = ordersPerTickMax
	m.keepTime()
	m.lead.orders.send()
	m.lead.operators.tick()
	m.lead.splits.tick()
	m.lead.events.flush()
	if m.lead.env.now >= m.lead.plans.nextAt {
		m.lead.plans.nextAt = m.lead.env.now.Add(m.opts.PlanEvery)
		m.lead.orders.finishKeyspaces()
		m.lead.drops.expireReports()
		m.lead.splits.finish()
		m.lead.members.retireNodes()
		m.lead.members.forgetReplaced()
		m.lead.members.resizeCore()
		m.lead.versions.maybeRaise()
		m.lead.members.logLivenessChanges()
		m.lead.members.updateOverload()
		m.lead.members.expireWorkMoves()
		m.lead.plans.due = true
	}
}

// InitCluster proposes to make the cluster, if it is not made yet: its founders with their ids
// and Core flags, the system partition as SystemDescriptor has it, and the keyspace "default". replicas is how many
// voters a data partition shall have, odd. It may be called again until Initialized.
func (m *Machine) InitCluster(clusterID uint64, founders []kv.NodeInfo, replicas int) error {
	if m.lead == nil || m.state.cluster != nil {
		return nil
	}
	cmd, err := newInitCluster(clusterID, founders, replicas)
	if err != nil {
		return err
	}
	m.lead.env.propose(cmd)
	return nil
}

// Initialized reports whether InitCluster is applied.
func (m *Machine) Initialized() bool { return m.state.cluster != nil }

// ClusterID is 0 until InitCluster is applied.
func (m *Machine) ClusterID() uint64 { return m.state.clusterID() }

// Revision counts the commands that changed something.
func (m *Machine) Revision() kv.Revision { return m.state.revision }

// Version is that of the cluster, as applied.
func (m *Machine) Version() kv.Version { return m.state.version }

// Bound is the oracle's bound as applied: every timestamp granted is below it.
func (m *Machine) Bound() kv.Timestamp { return m.state.bound }

// Node is one entry of the registry.
func (m *Machine) Node(id kv.NodeID) (kv.NodeInfo, bool) { return m.state.node(id) }

// Nodes is the registry, by id, replaced nodes included.
func (m *Machine) Nodes() []kv.NodeInfo { return m.state.nodeList() }

// Silent are the nodes that the leader has not heard for some time, by id, but for replaced ones.
func (m *Machine) Silent(d time.Duration) (ids []kv.NodeID) {
	m.state.nodes.Ascend(func(n kv.NodeInfo) bool {
		if m.lead != nil && !n.Replaced && m.lead.members.silence(n.ID) >= d {
			ids = append(ids, n.ID)
		}
		return true
	})
	return ids
}

// Descriptor is the newest descriptor of a partition that was applied. It must not be changed.
func (m *Machine) Descriptor(p kv.PartitionID) (*kv.Descriptor, bool) { return m.state.partition(p) }

// Locate is the newest applied descriptor that has a key of a keyspace. It must not be changed.
func (m *Machine) Locate(key kv.Key) (*kv.Descriptor, bool) {
	if _, d := m.state.around(key); d != nil && d.Span.Contains(key) {
		return d, true
	}
	return nil, false
}

// Keyspace is the keyspace of a name.
func (m *Machine) Keyspace(name string) (kv.Keyspace, bool) { return m.state.keyspaceNamed(name) }

// CoreVoters are the nodes that vote in the system partition, by replica id.
func (m *Machine) CoreVoters() []kv.NodeID { return m.state.coreVoters() }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
