package route

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

var timing = Timing{Support: 600 * time.Millisecond}

// mesh drives the tables of a cluster in steps of one tick, on a network without delays. Package sim
// tests them on connections.
type mesh struct {
	now     kv.Instant
	tables  []*Table              // by ID; the first is nil
	cut     map[[2]kv.NodeID]bool // the first node cannot connect to the second
	open    map[[2]kv.NodeID]bool // links that have completed their handshake
	tunnels map[kv.NodeID]int     // attempts, by destination
	moves   int
	queries int
}

func newMesh(nodes int) *mesh {
	m := &mesh{tables: make([]*Table, nodes+1), cut: map[[2]kv.NodeID]bool{}, open: map[[2]kv.NodeID]bool{}, tunnels: map[kv.NodeID]int{}}
	for a := kv.NodeID(1); int(a) <= nodes; a++ {
		m.tables[a] = NewTable(a, timing, func(b, via kv.NodeID) {
			m.open[[2]kv.NodeID{a, b}] = false
			m.moves++
			if via != Direct {
				m.tunnels[b]++
			}
		})
	}
	m.pairs(func(a, b kv.NodeID) { m.tables[a].Add(0, b) })
	m.run(3 * time.Second)
	return m
}

func (m *mesh) pairs(do func(a, b kv.NodeID)) {
	for a := 1; a < len(m.tables); a++ {
		for b := 1; b < len(m.tables); b++ {
			if a != b {
				do(kv.NodeID(a), kv.NodeID(b))
			}
		}
	}
}

func (m *mesh) works(a, via, b kv.NodeID) bool {
	if via == Direct {
		return !m.cut[[2]kv.NodeID{a, b}]
	}
	return via != a && via != b && m.works(a, Direct, via) && m.works(via, Direct, b)
}

func (m *mesh) run(d time.Duration) {
	for end := m.now.Add(d); m.now < end; {
		m.now = m.now.Add(timing.Tick())
		m.pairs(m.transmit)
		for _, t := range m.tables[1:] {
			for _, q := range t.Tick(m.now) {
				m.queries++
				t.Offered(m.now, q.Relay, m.tables[q.Relay].Offer(m.now, q.Targets))
			}
		}
	}
}

func (m *mesh) transmit(a, b kv.NodeID) {
	t, link := m.tables[a], [2]kv.NodeID{a, b}
	switch via := t.Via(b); {
	case m.works(a, via, b) && m.open[link]:
		t.Heard(m.now, b, via)
	case m.works(a, via, b):
		m.open[link] = true
		t.Opened(m.now, b, via)
	case !m.open[link]:
		t.Failed(m.now, b, via)
	}
	if m.works(a, Direct, b) {
		t.Probed(m.now, b)
	}
}

// TestCrowdedRelayIsLeftOnlyForAnother shows rule L123.
func TestCrowdedRelayIsLeftOnlyForAnother(t *testing.T) {
	for nodes, moves := range map[int]int{3: 0, 4: 1} {
		m := newMesh(nodes)
		m.cut[[2]kv.NodeID{1, 2}] = true
		m.run(5 * time.Second)
		table, before := m.tables[1], m.moves
		table.Refused(m.now, 2, table.Via(2))
		table.Refused(m.now, 3, Direct)
		m.run(2 * time.Second)
		queries := m.queries
		m.run(5 * time.Second)
		if m.moves-before != moves || table.Via(2) == Direct || m.queries != queries {
			t.Errorf("with %d nodes, %d routes changed, the relay is %d, and %d late queries were sent",
				nodes, m.moves-before, table.Via(2), m.queries-queries)
		}
	}
}

// TestRoutesFollowTheNetwork cuts random links. Every pair that has a route must find one and keep
// it, and all routes must become direct after the repair.
func TestRoutesFollowTheNetwork(t *testing.T) {
	relayed := 0
	for seed := range uint64(40) {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := newMesh(3 + rng.IntN(10))
		for range 3 {
			share := rng.Float64() * 0.6
			m.pairs(func(a, b kv.NodeID) { m.cut[[2]kv.NodeID{a, b}] = rng.Float64() < share })
			m.run(30 * time.Second)
			m.pairs(func(a, b kv.NodeID) {
				via := m.tables[a].Via(b)
				if via != Direct {
					relayed++
				}
				for other := range kv.NodeID(len(m.tables)) {
					if m.works(a, other, b) && !m.works(a, via, b) {
						t.Fatalf("seed %d: the route %d>%d has the relay %d, but only one like %d works", seed, a, b, via, other)
					}
				}
			})
			moves := m.moves
			m.run(5 * time.Second)
			if m.moves != moves {
				t.Fatalf("seed %d: %d routes changed although the network did not", seed, m.moves-moves)
			}
		}
		clear(m.cut)
		m.run(30 * time.Second)
		m.pairs(func(a, b kv.NodeID) {
			if via := m.tables[a].Via(b); via != Direct {
				t.Fatalf("seed %d: the route %d>%d keeps the relay %d after the repair", seed, a, b, via)
			}
		})
	}
	if relayed == 0 {
		t.Error("no route had a relay")
	}
}

// TestDeadNodeIsCheap checks that a dead node causes no tunnel, and that the rate of each node's
// queries does not grow with the cluster.
func TestDeadNodeIsCheap(t *testing.T) {
	const nodes, dead, ticks = 40, 7, 50
	m := newMesh(nodes)
	m.pairs(func(a, b kv.NodeID) { m.cut[[2]kv.NodeID{a, b}] = a == dead || b == dead })
	m.run(5 * time.Second)
	m.queries = 0
	m.run(ticks * timing.Tick())
	if m.tunnels[dead] != 0 {
		t.Errorf("%d tunnels were tried to the dead node", m.tunnels[dead])
	}
	if most := nodes * askedMax * ticks / patientTicks; m.queries == 0 || m.queries > most {
		t.Errorf("%d queries were sent, want 1 to %d", m.queries, most)
	}
}
