package replication

import (
	"math/rand/v2"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// lossy is a machine that may lose replicas, and that installs no snapshots.
type lossy struct {
	*machine
	stopped map[kv.PartitionID]error
}

func (p *lossy) Faulty(g *Group, err error)                         { p.stopped[g.Partition()] = err }
func (p *lossy) Install(*Group, *raftpb.Snapshot)                   {}
func (p *lossy) SendSnapshot(*Group, kv.ReplicaID, *raftpb.Message) {}

// TestNonsenseFromPeers checks that no message about one partition terminates the process or stops
// its other partitions.
func TestNonsenseFromPeers(t *testing.T) {
	stopped := 0
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(t, 3)
		w.open(1, 3)
		w.open(2, 3)
		w.run(2 * time.Second)
		w.propose(1, "a")
		w.run(50 * time.Millisecond)
		m := w.leader(1)
		if seed%2 == 0 {
			m = w.nodes[m.id%3]
		}
		lost := map[kv.PartitionID]error{}
		for _, m := range w.nodes {
			m.set.env = &lossy{machine: m, stopped: lost}
		}
		for range 30 {
			g := m.set.Group(1)
			if g == nil {
				stopped++
				break
			}
			from := kv.NodeID(1 + rng.IntN(3))
			m.set.Receive(from, Frame{Partition: 1, Message: nonsense(rng, g, from), Tag: rng.Uint64N(4), Commit: g.Commit() + kv.LogIndex(rng.Uint64N(3))})
			m.turn()
		}
		w.run(100 * time.Millisecond)
		if lost[2] != nil {
			t.Fatalf("seed %d: the other partition stopped, too: %v", seed, lost[2])
		}
	}
	t.Logf("%d replicas stopped", stopped)
}

// nonsense returns a message whose fields are close to valid values.
func nonsense(rng *rand.Rand, g *Group, from kv.NodeID) *raftpb.Message {
	near := func(x uint64) *uint64 {
		switch rng.IntN(8) {
		case 0:
			return new(rng.Uint64())
		case 1:
			return nil
		}
		return new(x + 2 - min(x+2, rng.Uint64N(5)))
	}
	entry := func() *raftpb.Entry {
		data := make([]byte, rng.IntN(4))
		for i := range data {
			data[i] = byte(rng.Uint32())
		}
		return &raftpb.Entry{Index: near(uint64(g.Commit()) + 1), Term: near(uint64(g.Term())), Type: raftpb.EntryType(rng.IntN(4)).Enum(), Data: data}
	}
	kind := raftpb.MessageType(rng.IntN(25))
	if rng.IntN(3) == 0 {
		kind = raftpb.MsgApp
	}
	m := &raftpb.Message{
		Type: kind.Enum(), From: new(uint64(from)), To: new(uint64(g.Replica())), Term: near(uint64(g.Term())),
		Index: near(uint64(g.Commit())), LogTerm: near(uint64(g.Term())), Commit: near(uint64(g.Commit())),
		Reject: new(rng.IntN(2) == 0), RejectHint: near(uint64(g.Commit())),
	}
	for i := range rng.Uint64N(4) {
		e := entry()
		if m.GetType() == raftpb.MsgApp { // else hardly one arrives
			e.Index, e.Term = new(m.GetIndex()+i+1), m.Term
		}
		m.Entries = append(m.Entries, e)
	}
	if rng.IntN(4) == 0 {
		m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: near(uint64(g.Commit())), Term: near(uint64(g.Term()))}}
		if rng.IntN(2) == 0 {
			m.Snapshot.Metadata.ConfState = raftpb.EnsureConfState(&raftpb.ConfState{Voters: []uint64{1, rng.Uint64N(3)}, Learners: []uint64{rng.Uint64N(3)}})
		}
	}
	if rng.IntN(4) == 0 {
		m.Context = []byte(campaignTransfer)
	}
	return m
}
