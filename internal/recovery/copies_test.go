package recovery

import (
	"testing"

	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/kv"
)

// ran adds a run that has served, and has written the log up to end.
func ran(s witness.State, id, end uint64) witness.State {
	s = s.Clone()
	s.Begin(id, max(s.Own.End, 1))
	s.Serve()
	s.Own.End = end
	return s
}

// testimony is what Survivor.Describe stores.
func testimony(s witness.State) []byte {
	s.Begin(1, s.Own.End)
	return s.Testimony()
}

// servedCopy describes intact nodes 2 and 3, and a copy of node 1 from when it was alone. The copy has
// been restarted often enough to have the higher term.
func servedCopy() (stores []*Description, copied witness.State) {
	stores = newWorld(0).describe(1, 2, 3)
	alone := ran(witness.State{}, 10, 50)
	for i, d := range stores {
		d.Node.Nonce = 100 + uint64(d.Node.ID)
		for j := range d.Replicas {
			r := &d.Replicas[j]
			if r.End.Term, r.End.Index = 3, 900; i == 0 {
				r.Descriptor.Replicas, r.Voters = r.Descriptor.Replicas[:1], [][]kv.ReplicaID{{1}}
				r.End.Term, r.End.Index = 4, 60
			}
		}
		w := ran(witness.State{}, 20+uint64(i), 900)
		w.Remember(1, ran(alone, 11, 900).Own)
		d.Histories = testimony(w)
	}
	copied = ran(alone, 12, 60)
	stores[0].Histories = testimony(copied)
	return stores, copied
}

func TestServedCopyDoesNotOutrankIntactMajority(t *testing.T) {
	stores, _ := servedCopy()
	for _, p := range mustMake(t, stores).Partitions {
		if p.Action.Loses() || p.Damage != "" {
			t.Errorf("partition %d: %s on %v, damage %q", p.Descriptor.Partition, p.Action, p.Descriptor.Replicas, p.Damage)
		}
	}
}

func TestGrownCopyAccusesNobody(t *testing.T) {
	stores, copied := servedCopy()
	for _, id := range []kv.NodeID{2, 3} { // other nodes have joined the copy under these IDs
		stores[0].Peers[id-1].Nonce = 200 + uint64(id)
		copied.Remember(id, ran(witness.State{}, 30+uint64(id), 40).Own)
	}
	stores[0].Histories = testimony(copied)
	for _, s := range mustMake(t, stores).Survivors {
		if s.OldCopy != (s.Node.ID == 1) {
			t.Errorf("node %d: OldCopy is %v", s.Node.ID, s.OldCopy)
		}
	}
}

// TestNodeThatJoinedACopyIsRefused passes a node 2 that has joined the copy together with the intact node 3.
func TestNodeThatJoinedACopyIsRefused(t *testing.T) {
	stores, _ := servedCopy()
	stores[2].Peers[1].Nonce = stores[1].Node.Nonce
	stores[1].Node.Nonce = 202
	for _, given := range [][]*Description{stores, stores[1:]} {
		if _, err := Make(given, ClockMarginDefault); kv.KindOf(err) != kv.Denied {
			t.Errorf("with %d survivors: %v", len(given), err)
		}
	}
}
