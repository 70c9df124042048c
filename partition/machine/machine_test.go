package machine

import (
	"testing"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition/command"
)

const testPartition kv.PartitionID = 7

func testID(n int) kv.TxID { return kv.TxID{15: byte(n)} }

// world is the state machine and the engine of one replica.
type world struct {
	t       testing.TB
	engine  *mvcc.Engine
	machine *Machine
}

func newWorld(t testing.TB) *world {
	w := &world{t: t}
	var err error
	w.engine, err = mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20, Deterministic: true})
	w.must(err)
	t.Cleanup(func() { w.must(w.engine.Close()) })
	w.machine = New(&mvcc.ReplicaState{Replica: 1, Applied: 1, AppliedTerm: 1, Descriptor: kv.Descriptor{
		Partition: testPartition, Keyspace: 1, Span: kv.Span{Start: kv.Key("a"), End: kv.Key("z")}, Generation: 1,
		Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}}, NextReplica: 2,
	}})
	b := w.engine.NewBatch()
	w.must(b.SetReplicaState(testPartition, w.machine.State()))
	w.must(b.Commit())
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// apply applies one entry to a fresh batch and commits it.
func (w *world) apply(cs ...command.Command) (Result, error) {
	w.t.Helper()
	b := w.engine.NewBatch()
	var data []byte
	for i := range cs {
		if i == 0 {
			data = []byte{command.Format}
		}
		data = command.AppendBytes(data, command.Append(nil, &cs[i]))
	}
	res, err := w.machine.Apply(w.machine.State().Applied+1, 2, data, b)
	if err != nil {
		b.Discard()
		return res, err
	}
	w.must(w.machine.Finish(b))
	w.must(b.Commit())
	return res, nil
}

func (w *world) stored() mvcc.ReplicaState {
	st, ok, err := w.engine.ReplicaState(testPartition)
	w.must(err)
	if !ok {
		w.t.Fatal("the engine has no replica state")
	}
	return st
}

func TestMachineStoresHowFarItIs(t *testing.T) {
	w := newWorld(t)
	if _, err := w.apply(); err != nil { // a leader's first entry is empty
		t.Fatal(err)
	}
	if st := w.stored(); st.Applied != 2 || st.AppliedTerm != 2 {
		t.Fatalf("applied is %d of term %d", st.Applied, st.AppliedTerm)
	}
}

func TestMachineRetention(t *testing.T) {
	w := newWorld(t)
	for _, step := range []struct {
		c           command.Command
		gc, horizon kv.Timestamp
	}{
		{command.Command{Kind: command.KindGC, Timestamp: 50}, 0, 0}, // the GC threshold never passes the horizon
		{command.Command{Kind: command.KindHorizon, Timestamp: 100}, 0, 100},
		{command.Command{Kind: command.KindGC, Timestamp: 50}, 50, 100},
		{command.Command{Kind: command.KindGC, Timestamp: 40}, 50, 100}, // nor does it decrease
		{command.Command{Kind: command.KindHorizon, Timestamp: 90}, 50, 100},
		{command.Command{Kind: command.KindGC, Timestamp: 150}, 100, 100},
	} {
		res, err := w.apply(step.c)
		if err != nil {
			t.Fatal(err)
		}
		if st := w.stored(); res.GC != step.gc || res.Horizon != step.horizon || st.GC != step.gc || st.Horizon != step.horizon {
			t.Fatalf("after %+v, the result is %+v, the stored GC threshold %d and the horizon %d", step.c, res, st.GC, st.Horizon)
		}
	}
}

func TestMachineTakesADescriptorOfTheNextGeneration(t *testing.T) {
	w := newWorld(t)
	d := w.machine.State().Descriptor.Clone()
	d.Generation = 2
	d.Replicas = append(d.Replicas, kv.Replica{ID: 2, Node: 2, Role: kv.RoleLearner})
	for i, step := range []struct {
		replaces kv.Generation
		taken    bool
	}{{9, false}, {1, true}, {1, false}} {
		res, err := w.apply(command.Command{Kind: command.KindDescriptor, Descriptor: d, Generation: step.replaces})
		if err != nil {
			t.Fatal(err)
		}
		if (res.Descriptor != nil) != step.taken {
			t.Fatalf("step %d: unexpected descriptor in the result: %v", i, res.Descriptor)
		}
	}
	if st := w.stored(); st.Descriptor.Generation != 2 || len(st.Descriptor.Replicas) != 2 {
		t.Fatalf("the stored descriptor is %+v", st.Descriptor)
	}
}

func TestMachineConfiguration(t *testing.T) {
	w := newWorld(t)
	b := w.engine.NewBatch()
	_, err := w.machine.Apply(2, 2, nil, b)
	w.must(err)
	d := w.machine.State().Descriptor.Clone()
	d.Generation = 5
	w.machine.SetConfState([]byte("conf"))
	w.machine.SetDescriptor(d)
	w.must(w.machine.Finish(b))
	w.must(b.Commit())
	if st := w.stored(); string(st.ConfState) != "conf" || st.Descriptor.Generation != 5 || st.Applied != 2 {
		t.Fatalf("the stored state is %+v", st)
	}
}

// TestMachineOnlyTheAnchorCarriesTheID checks that only the version of the first written key stores
// the transaction ID, which proves the outcome.
//
// Shows I9.
func TestMachineOnlyTheAnchorCarriesTheID(t *testing.T) {
	w := newWorld(t)
	if _, err := w.apply(firstWrite()); err != nil {
		t.Fatal(err)
	}
	r, err := w.engine.NewReader()
	w.must(err)
	defer r.Close()
	for k, want := range map[string]kv.TxID{"k": testID(1), "gone": {}, "empty": {}} {
		v, ok, err := r.Get(kv.Key(k), 10)
		w.must(err)
		if !ok || v.ID != want || v.Timestamp != 10 {
			t.Errorf("key %s has the unexpected version %+v", k, v)
		}
	}
	if c, ok, err := r.FindOutcome(kv.Key("k"), testID(1), 5); err != nil || !ok || c != 10 {
		t.Fatalf("the outcome is %d, %v, %v", c, ok, err)
	}
}

func firstWrite() command.Command {
	return command.Command{Kind: command.KindWrite, Attempt: kv.Attempt{ID: testID(1), AsOf: 5}, Timestamp: 10, Versions: []command.Version{
		{Key: kv.Key("k"), Value: []byte("v")}, {Key: kv.Key("gone"), Tombstone: true}, {Key: kv.Key("empty"), Value: []byte{}},
	}}
}

func TestMachineStopsAtDamage(t *testing.T) {
	w := newWorld(t)
	b := w.engine.NewBatch()
	defer b.Discard()
	for kind, data := range map[kv.Kind][]byte{kv.Corruption: {command.Format, 5, 77}, kv.TooNew: {command.Format, 1, 77}} {
		if _, err := w.machine.Apply(2, 2, data, b); kv.KindOf(err) != kind {
			t.Errorf("the error is %v, want %v", err, kind)
		}
	}
}

// TestMachineCommitsOnce checks that no kind of command can commit an ID again at another
// timestamp.
//
// Shows C7.
func TestMachineCommitsOnce(t *testing.T) {
	if !invariant.Expensive {
		t.Skip("needs the build tag invariants")
	}
	put := func(kind command.Kind, id int, ts kv.Timestamp) command.Command {
		return command.Command{
			Kind: kind, Attempt: kv.Attempt{ID: testID(id), Term: 1, AsOf: 5, Partition: testPartition, Anchor: kv.Key("k")}, Timestamp: ts,
			Versions:     []command.Version{{Key: kv.Key("k"), Value: []byte("v")}, {Key: kv.Key("l"), Value: []byte("v")}},
			Participants: []mvcc.Participant{{Partition: testPartition + 1, Span: kv.Span{Start: kv.Key("x"), End: kv.Key("y")}}},
		}
	}
	decide := put(command.KindDecide, 1, 14)
	decide.Versions = nil
	for name, x := range map[string]struct {
		cs     []command.Command
		entry  bool // all commands share one entry
		broken bool
	}{
		"twice":                   {[]command.Command{put(command.KindWrite, 1, 10), put(command.KindWrite, 2, 11), put(command.KindWrite, 1, 12)}, false, true},
		"twice in an entry":       {[]command.Command{put(command.KindWrite, 1, 10), put(command.KindWrite, 2, 11), put(command.KindWrite, 1, 12)}, true, true},
		"over several partitions": {[]command.Command{put(command.KindWrite, 1, 10), put(command.KindRecord, 1, 12)}, false, true},
		"in parallel":             {[]command.Command{put(command.KindRecord, 1, 10), decide}, false, true},
		"each once":               {[]command.Command{put(command.KindWrite, 1, 10), put(command.KindRecord, 2, 11), put(command.KindWrite, 3, 12)}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			defer func() {
				if r := recover(); (r != nil) != x.broken {
					t.Errorf("the invariant check did not behave as expected; recovered: %v", r)
				}
			}()
			if x.entry {
				_, err := w.apply(x.cs...)
				w.must(err)
				return
			}
			for i := range x.cs {
				_, err := w.apply(x.cs[i])
				w.must(err)
			}
		})
	}
}

func TestMachineChecks(t *testing.T) {
	broken := func(name string, f func(w *world)) {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			defer func() {
				if recover() == nil {
					t.Fatal("no invariant violation was reported")
				}
			}()
			f(w)
		})
	}
	broken("an entry is left out", func(w *world) { _, _ = w.machine.Apply(3, 2, nil, nil) })
	broken("an entry comes again", func(w *world) { _, _ = w.machine.Apply(1, 2, nil, nil) })
	broken("a write at G", func(w *world) {
		_, _ = w.apply(command.Command{Kind: command.KindHorizon, Timestamp: 10}, command.Command{Kind: command.KindGC, Timestamp: 10}, firstWrite())
	})
	broken("a key of another partition", func(w *world) {
		_, _ = w.apply(command.Command{Kind: command.KindWrite, Attempt: kv.Attempt{ID: testID(1)}, Timestamp: 3, Versions: []command.Version{{Key: kv.Key("zz"), Tombstone: true}}})
	})
}

// Frozen replicas are merged at different log indexes, so their retention is fixed (rule X13).
func TestFrozenReplicaKeepsItsRetention(t *testing.T) {
	w := newWorld(t)
	frozen := w.stored()
	frozen.MergingInto, frozen.Horizon = testPartition-1, 10
	w.machine = New(&frozen)
	_, err := w.apply(command.Command{Kind: command.KindHorizon, Timestamp: 20}, command.Command{Kind: command.KindGC, Timestamp: 5})
	w.must(err)
	if st := w.machine.State(); st.Horizon != 10 || st.GC != 0 {
		t.Errorf("the horizon is %d and the GC threshold %d, want 10 and 0", st.Horizon, st.GC)
	}
}
