package machine

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

func revisionedKey(k string) kv.Key { return kv.MakeKey(1, []byte(k)) }

// newRevisionedWorld returns a replica of a revisioned keyspace.
func newRevisionedWorld(t testing.TB) *world {
	w := newWorld(t)
	st := *w.machine.State()
	st.Descriptor.Span = kv.Keyspace{ID: 1, Scheme: kv.SchemeRevisioned}.Span()
	w.machine = New(&st)
	b := w.engine.NewBatch()
	w.must(b.SetReplicaState(testPartition, w.machine.State()))
	w.must(b.Commit())
	return w
}

func put(k, v string) command.Version {
	return command.Version{Key: revisionedKey(k), Value: []byte(v)}
}

func revise(revision kv.Revision, vs ...command.Version) command.Command {
	return command.Command{Kind: command.KindRevise, Revision: revision, Versions: vs}
}

func (w *world) row(k kv.Key) (string, bool) {
	w.t.Helper()
	r, err := w.engine.NewReader()
	w.must(err)
	defer r.Close()
	v, ok, err := r.Row(k)
	w.must(err)
	return string(v), ok
}

func (w *world) wantRevision(want string) {
	w.t.Helper()
	if got, _ := w.row(command.RevisionRow(1)); got != want {
		w.t.Errorf("the newest revision is stored as %x, not %x", got, want)
	}
}

// TestRevisionsAreTimestamps checks that each change becomes a version at its revision, and keeps
// its position within that revision.
func TestRevisionsAreTimestamps(t *testing.T) {
	w := newRevisionedWorld(t)
	w.wantRevision("")
	_, err := w.apply(
		revise(2, put("b", "1"), put("a", "2"), command.Version{Key: revisionedKey("c"), Tombstone: true}),
		revise(3, put("a", "3")),
	)
	w.must(err)
	w.wantRevision("\x00\x00\x00\x00\x00\x00\x00\x03")
	r, err := w.engine.NewReader()
	w.must(err)
	defer r.Close()
	for _, x := range []struct {
		key   string
		at    kv.Timestamp
		value string
		want  kv.Timestamp
		id    kv.TxID
	}{
		{"b", 3, "1", 2, kv.TxID{}}, {"a", 2, "2", 2, kv.TxID{15: 1}}, {"c", 3, "", 2, kv.TxID{15: 2}}, {"a", 3, "3", 3, kv.TxID{}},
	} {
		v, ok, err := r.Get(revisionedKey(x.key), x.at)
		if err != nil || !ok || string(v.Value) != x.value || v.Timestamp != x.want || v.ID != x.id {
			t.Errorf("%s at %d is %+v, %v, %v", x.key, x.at, v, ok, err)
		}
	}
}

// TestRevisionsGoOn checks that a new Machine continues from the stored revision, as after a
// restart or a discarded batch.
func TestRevisionsGoOn(t *testing.T) {
	w := newRevisionedWorld(t)
	again := func() {
		st := w.stored()
		w.machine = New(&st)
	}
	_, err := w.apply(revise(2, put("a", "1")))
	w.must(err)
	again()
	_, err = w.apply(revise(3, put("a", "2")))
	w.must(err)

	b := w.engine.NewBatch()
	c := revise(4, put("a", "3"))
	_, err = w.machine.Apply(w.machine.State().Applied+1, 2, command.AppendBytes([]byte{command.Format}, command.Append(nil, &c)), b)
	w.must(err)
	w.must(w.machine.Finish(b))
	b.Discard()
	again()
	_, err = w.apply(revise(4, put("a", "4")))
	w.must(err)
	w.wantRevision("\x00\x00\x00\x00\x00\x00\x00\x04")
}

func TestRows(t *testing.T) {
	w := newRevisionedWorld(t)
	lease := revisionedKey("l1")
	for i, x := range []struct {
		rows []command.Row
		want string
		ok   bool
	}{
		{[]command.Row{{Key: lease, Value: []byte("5s")}}, "5s", true},
		{[]command.Row{{Key: lease, Value: []byte{}}}, "", true},
		{[]command.Row{{Key: lease}}, "", false},
		{[]command.Row{{Key: lease, Value: []byte("6s")}, {Key: lease}, {Key: lease, Value: []byte("7s")}}, "7s", true},
	} {
		_, err := w.apply(command.Command{Kind: command.KindRevise, Rows: x.rows})
		w.must(err)
		if got, ok := w.row(lease); got != x.want || ok != x.ok {
			t.Errorf("step %d leaves %q, %v", i, got, ok)
		}
	}
	w.wantRevision("") // no revision was used
}

// TestLongestKey checks that replicas can apply the longest key that a leader accepts, even within
// the longer key of a lease's row.
func TestLongestKey(t *testing.T) {
	w := newRevisionedWorld(t)
	key, head := string(make([]byte, kv.KeyBytesMax)), make([]byte, 30)
	c := revise(2, command.Version{Key: revisionedKey(key), Head: head, Value: make([]byte, kv.ValueBytesMax)})
	c.Rows = []command.Row{{Key: revisionedKey("k12345678" + key), Value: []byte{}}}
	_, err := w.apply(c)
	w.must(err)
}

func TestCompaction(t *testing.T) {
	w := newRevisionedWorld(t)
	_, err := w.apply(revise(2, put("a", "1")), revise(3, put("a", "2")), revise(4, put("a", "3")))
	w.must(err)
	for _, x := range []struct{ gc, want kv.Timestamp }{{0, 0}, {2, 2}, {1, 2}, {4, 4}} {
		res, err := w.apply(command.Command{Kind: command.KindRevise, Timestamp: x.gc})
		w.must(err)
		if st := w.stored(); res.GC != x.want || st.GC != x.want || st.Horizon != x.want {
			t.Errorf("after a compaction to %d, the result is %+v, the stored GC threshold %d and the horizon %d", x.gc, res, st.GC, st.Horizon)
		}
	}
}

// TestWhatDoesNotFitIsDamage checks that a command that is inconsistent with the replica's state is
// reported as corruption.
func TestWhatDoesNotFitIsDamage(t *testing.T) {
	for name, c := range map[string]command.Command{
		"a revision is left out":     revise(4, put("a", "1")),
		"a revision comes again":     revise(2, put("a", "1")),
		"the first revision is 2":    revise(1, put("a", "1")),
		"a key of another partition": revise(3, command.Version{Key: kv.MakeKey(2, nil), Value: []byte("v")}),
		"a key that is too long":     revise(3, command.Version{Key: revisionedKey(string(make([]byte, kv.KeyBytesMax+100)))}),
		"a row of another partition": {Kind: command.KindRevise, Rows: []command.Row{{Key: kv.MakeKey(2, nil)}}},
		"the row of the revision":    {Kind: command.KindRevise, Rows: []command.Row{{Key: command.RevisionRow(1)}}},
		"a compaction of what comes": {Kind: command.KindRevise, Timestamp: 3},
	} {
		w := newRevisionedWorld(t)
		_, err := w.apply(revise(2, put("a", "1")))
		w.must(err)
		if _, err := w.apply(c); kv.KindOf(err) != kv.Corruption {
			t.Errorf("%s: got %v, want a Corruption error", name, err)
		}
	}
	w := newRevisionedWorld(t)
	b := w.engine.NewBatch()
	w.must(b.PutRow(command.RevisionRow(1), []byte("odd")))
	w.must(b.Commit())
	if _, err := w.apply(revise(2, put("a", "1"))); kv.KindOf(err) != kv.Corruption {
		t.Errorf("an undecodable stored revision returned %v, want a Corruption error", err)
	}
}

// BenchmarkRevise measures each replica's work for a put in a revisioned keyspace.
func BenchmarkRevise(b *testing.B) {
	w := newRevisionedWorld(b)
	value := make([]byte, 100)
	batch := w.engine.NewBatch()
	for i := range b.N {
		c := revise(kv.Revision(i+2), command.Version{Key: revisionedKey(string([]byte{byte(i >> 16), byte(i >> 8), byte(i)})), Value: value})
		data := command.AppendBytes([]byte{command.Format}, command.Append(nil, &c))
		_, err := w.machine.Apply(w.machine.State().Applied+1, 2, data, batch)
		w.must(err)
		if i%64 == 63 {
			w.must(w.machine.Finish(batch))
			w.must(batch.Commit())
			batch = w.engine.NewBatch()
		}
	}
	batch.Discard()
}
