package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// spaced is a trio with one partition, whose nodes report their free disk space.
type spaced struct {
	*trio
	keyspace  kv.KeyspaceID
	partition kv.PartitionID
	leader    int
}

func newSpaced(t *testing.T) *spaced {
	w := &spaced{trio: newTrio(t)}
	for _, n := range w.nodes {
		n.Marked(w.now, Versions{Marked: kv.VersionNewest})
	}
	w.run(4 * time.Second)
	core, _ := w.leads(kv.SystemPartition)
	if r := w.tell(core, &kv.AdminRequest{CreateKeyspace: &kv.CreateKeyspace{Name: "k", Scheme: kv.SchemeRange}}); r.Err != nil {
		t.Fatal(r.Err)
	}
	d := w.tell(core, &kv.AdminRequest{Topology: &kv.TopologyQuery{Keyspace: "k"}}).Response.Topology.Partitions[0].Descriptor
	w.run(12 * time.Second)
	w.keyspace, w.partition = d.Keyspace, d.Partition
	w.leader, _ = w.leads(d.Partition)
	return w
}

// rooms sets the room of the leader and of the two followers.
func (w *spaced) rooms(bytes ...int64) {
	for i, n := range bytes {
		w.nodes[(w.leader+i)%3].Room(w.now, n)
	}
	w.run(time.Second)
}

func (w *spaced) write(kind kv.WriteKind, bytes int) *kv.Error {
	_, term := w.leads(w.partition)
	return w.ask(w.leader, &kv.Request{Partition: w.partition, Commit: &kv.Commit{
		ID: txid(uint64(w.nextID)), Term: term, AsOf: w.nodes[w.leader].Observed(),
		Writes: []kv.Write{{Kind: kind, Key: kv.MakeKey(w.keyspace, fmt.Append(nil, w.nextID)), Value: make([]byte, bytes)}},
	}}).Err
}

func TestNewDataNeedsRoomOnAQuorum(t *testing.T) {
	const much = 1 << 30
	w := newSpaced(t)
	for _, c := range []struct {
		rooms   []int64
		refused bool
	}{
		{[]int64{0, much, much}, false},
		{[]int64{much, 0, much}, false},
		{[]int64{much, 0, 0}, true},
		{[]int64{0, 0, 0}, true},
		{[]int64{0, much, much}, false},
	} {
		w.rooms(c.rooms...)
		err := w.write(kv.WritePut, 10)
		if refused := err != nil && err.Kind == kv.DiskFull && err.What == kv.SpaceLimit; refused != c.refused || !refused && err != nil {
			t.Errorf("a put with the rooms %v: %v", c.rooms, err)
		}
		if err := w.write(kv.WriteDelete, 0); err != nil {
			t.Errorf("a deletion with the rooms %v: %v", c.rooms, err)
		}
		if got := w.nodes[(w.leader+1)%3].OutOfSpace(w.partition); got != c.refused {
			t.Errorf("with the rooms %v a follower reports out of space: %v", c.rooms, got)
		}
	}
}

func TestSilentNodeHasNoRoom(t *testing.T) {
	w := newSpaced(t)
	w.rooms(1<<30, 0, 1<<30)
	w.lose = func(m *Message) bool { return m.Health != nil && m.Health.Room == 1<<30 }
	w.run(4 * time.Second)
	if err := w.write(kv.WritePut, 10); err == nil || err.Kind != kv.DiskFull {
		t.Errorf("a put that would fill one of the two remaining disks: %v", err)
	}
}

func TestBurstWaitsForTheNextReport(t *testing.T) {
	w := newSpaced(t)
	w.rooms(8<<20, 8<<20, 8<<20)
	var kinds []kv.Kind
	for range 3 {
		if err := w.write(kv.WritePut, 600<<10); err != nil {
			kinds = append(kinds, err.Kind)
		}
	}
	if len(kinds) != 1 || kinds[0] != kv.Unavailable {
		t.Errorf("three puts beyond an eighth of the room were refused with %v", kinds)
	}
	w.run(time.Second)
	if err := w.write(kv.WritePut, 600<<10); err != nil {
		t.Errorf("a second later: %v", err)
	}
}

func TestCoreKeepsAQuorumWithRoom(t *testing.T) {
	w := newSpaced(t)
	w.rooms(1<<30, 0, 1<<30)
	n, full := w.nodes[w.leader], kv.NodeID((w.leader+1)%3+1)
	if len(n.retention.coreVoters) != 3 {
		t.Fatalf("the core's voters are known as %v", n.retention.coreVoters)
	}
	n.retention.coreVoters = []kv.NodeID{full, 8, 9}
	n.space.set(8, 0)
	n.space.set(9, 1<<30)
	if !n.OutOfSpace(w.partition) {
		t.Error("the partition may fill the second of the core's three disks")
	}
}
