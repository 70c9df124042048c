package node

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/machine"
)

func openEngine(t *testing.T, faults *mvcc.Faults) *mvcc.Engine {
	t.Helper()
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: faults.Filesystem(mvcc.NewMemFS()), CacheBytes: 1 << 20, MemTableBytes: 4 << 20, Deterministic: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

// replicaIn creates a replica in the engine, with no entries applied.
func replicaIn(t *testing.T, e *mvcc.Engine, p kv.PartitionID) *replica {
	t.Helper()
	return replicaWith(t, e, kv.Descriptor{Partition: p, Span: kv.Span{Start: kv.Key{byte(p)}, End: kv.Key{byte(p + 1)}}})
}

func replicaWith(t *testing.T, e *mvcc.Engine, d kv.Descriptor) *replica {
	t.Helper()
	p, s := d.Partition, mvcc.ReplicaState{Replica: 1, Descriptor: d}
	b := e.NewBatch()
	if err := b.SetReplicaState(p, &s); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	return &replica{applier: applier{machine: machine.New(&s)}}
}

// entriesOf returns consecutive entries with the given data, starting at an index.
func entriesOf(r *replica, first uint64, data ...string) *Apply {
	s := r.machine.State()
	a := &Apply{rep: r, state: s, deferred: true}
	for i, d := range data {
		a.entries = append(a.entries, &raftpb.Entry{Index: proto.Uint64(first + uint64(i)), Term: proto.Uint64(1), Data: []byte(d)})
	}
	return a
}

// TestDamageToOneReplicaStopsNoOther checks that none of a damaged replica's entries are applied,
// and that the other replicas' entries in the same batch are.
func TestDamageToOneReplicaStopsNoOther(t *testing.T) {
	e := openEngine(t, &mvcc.Faults{})
	before, bad, after := replicaIn(t, e, 1), replicaIn(t, e, 2), replicaIn(t, e, 3)
	const noCommand = "\x01\x05\x01" // cut short
	applies := []*Apply{
		entriesOf(before, 1, "", ""), entriesOf(bad, 1, ""), entriesOf(after, 1, ""),
		entriesOf(bad, 2, "", noCommand, ""), entriesOf(after, 2, "", ""), entriesOf(bad, 5, ""),
	}
	if err := RunApplies(e, applies, nil, nil); err != nil {
		t.Fatal(err)
	}
	for i, a := range applies {
		if damaged := kv.KindOf(a.damage) == kv.Corruption; damaged != (a.rep == bad) || damaged && a.deferred {
			t.Errorf("apply %d: damage %v, deferred %v", i, a.damage, a.deferred)
		}
	}
	var got string
	states, err := e.Replicas()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range states {
		got += fmt.Sprintf("%d:%d ", s.Descriptor.Partition, s.Applied)
	}
	if want := "1:2 2:0 3:3 "; got != want {
		t.Errorf("applied are %s, want %s", got, want)
	}
	if before.machine.State().Applied != 2 || after.machine.State().Applied != 3 {
		t.Errorf("the machines are at %d and %d", before.machine.State().Applied, after.machine.State().Applied)
	}
}

// TestRevisionsAreRolledBack checks that a discarded batch also discards its revisions, and that
// the rerun assigns them again.
func TestRevisionsAreRolledBack(t *testing.T) {
	const id kv.KeyspaceID = 9
	e := openEngine(t, &mvcc.Faults{})
	revisioned := replicaWith(t, e, kv.Descriptor{Partition: 1, Keyspace: id, Span: kv.Keyspace{ID: id}.Span()})
	revise := func(r kv.Revision) string {
		c := command.AppendRevise(nil, r, 0, []command.Version{{Key: kv.MakeKey(id, []byte("k")), Value: []byte{byte(r)}}}, nil)
		return string(command.AppendBytes([]byte{command.Format}, c))
	}
	for _, applies := range [][]*Apply{
		{entriesOf(revisioned, 1, revise(2)), entriesOf(revisioned, 2, revise(3), revise(4)), entriesOf(replicaIn(t, e, 2), 1, "\x01\x05\x01")},
		{entriesOf(revisioned, 4, revise(5))},
	} {
		if err := RunApplies(e, applies, nil, nil); err != nil || applies[0].damage != nil {
			t.Fatalf("the applies failed: error %v, damage %v", err, applies[0].damage)
		}
	}
	r, err := e.NewReader()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if v, ok, err := r.Row(command.RevisionRow(id)); err != nil || !ok || string(v) != "\x00\x00\x00\x00\x00\x00\x00\x05" {
		t.Errorf("the newest revision is %x, %v, %v", v, ok, err)
	}
	if v, ok, err := r.Get(kv.MakeKey(id, []byte("k")), mvcc.MaxTimestamp); err != nil || !ok || v.Timestamp != 5 {
		t.Errorf("the newest change is %+v, %v, %v", v, ok, err)
	}
}

// TestApplyWaitsForDescriptors checks that an entry is applied exactly once, as soon as the engine
// has file descriptors again.
func TestApplyWaitsForDescriptors(t *testing.T) {
	faults := &mvcc.Faults{}
	e := openEngine(t, faults)
	r := replicaIn(t, e, 1)
	faults.TooFew.Store(true)
	if err := e.Flush(); kv.KindOf(err) != kv.Unavailable {
		t.Fatal(err)
	}
	waits := 0
	err := RunApplies(e, []*Apply{entriesOf(r, 1, "", "")}, func(error) bool {
		if waits++; waits == 3 {
			faults.TooFew.Store(false)
		}
		_ = e.Flush() // the engine's next attempt
		return true
	}, nil)
	s, _, serr := e.ReplicaState(1)
	if err != nil || serr != nil || waits != 3 || s.Applied != 2 {
		t.Errorf("after %d waits log index %d is applied: %v, %v", waits, s.Applied, err, serr)
	}
}
