package backup

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func (w *world) revise(name, key, value string) kv.Revision {
	w.t.Helper()
	k := w.keyspace(name)
	return w.revisioned(k, revisionedPut(k, key, value, 0)).Revision
}

func (w *world) gaps(name string) kv.RevisionGaps {
	w.t.Helper()
	return w.revisioned(w.keyspace(name), kv.RevisionedRequest{State: &kv.StateQuery{Gaps: true}}).State.Gaps
}

func (w *world) readable(name string, at kv.Revision) bool {
	w.t.Helper()
	k := w.keyspace(name)
	_, err := w.Admin().Router().Revisioned(w.ctx, k, &kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: k.FullKey([]byte("a"))}, Revision: at}})
	if err != nil && err.Kind != kv.TooOld {
		w.t.Fatal(err)
	}
	return err == nil
}

func with(mode Revisions) Options {
	o := small
	o.Revisions = mode
	return o
}

func TestNoRevisionIsReused(t *testing.T) {
	t.Parallel()
	noRevisionIsReused(t)
}

// noRevisionIsReused restores each of two backups twice. The second is of a restored keyspace.
func noRevisionIsReused(t testing.TB) {
	w := newWorld(t, 1)
	w.create("etcd", client.Revisioned())
	w.revise("etcd", "a", "1")
	want := w.state("etcd", 2)
	var seen kv.Revision
	for generation := range 2 {
		dir, _ := w.take(What{Keyspace: "etcd"})
		for range 2 {
			seen = w.revise("etcd", "a", "lost")
			must(t, w.Admin().DropKeyspace(w.ctx, "etcd"))
			must(t, w.restore(dir, "etcd", "", small))
			if r := w.revise("etcd", "a", "new"); r <= seen || w.readable("etcd", seen) {
				t.Fatalf("generation %d: revision %d follows the lost %d, with the gaps %v", generation, r, seen, w.gaps("etcd"))
			}
		}
	}
	if got := w.state("etcd", 2); got != want || w.readable("etcd", 3) {
		t.Errorf("after two generations revision 2 has %q, want %q; the gaps are %v", got, want, w.gaps("etcd"))
	}
}

func TestChoicesOfRevisions(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.create("etcd", client.Revisioned())
	k := w.keyspace("etcd")
	w.revise("etcd", "a", "1")
	w.revise("etcd", "gone", "1")
	w.revisioned(k, kv.RevisionedRequest{Jump: &kv.Jump{To: 100}})
	w.revise("etcd", "a", "2")
	base, _ := w.take(What{})
	w.revisioned(k, kv.RevisionedRequest{Compact: &kv.Compact{Revision: 101}}) // so only the base has the first gap
	w.revisioned(k, kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: k.FullKey([]byte("gone"))}}}}}})
	w.revisioned(k, kv.RevisionedRequest{Jump: &kv.Jump{To: 200}})
	dir, _ := w.take(What{Since: base})

	for _, mode := range []Revisions{RevisionsJump, RevisionsExact, RevisionsCompact} {
		name := mode.String()
		must(t, w.restore(dir, "etcd", name, with(mode)))
		if got, want := w.state(name, 0), w.state("etcd", 0); got != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
		if w.readable(name, 3) == (mode == RevisionsCompact) || w.readable(name, 50) || w.readable(name, 150) {
			t.Errorf("%s has the wrong history, with the gaps %v", name, w.gaps(name))
		}
		if r := w.revise(name, "a", "3"); (r == 201) != (mode == RevisionsExact) {
			t.Errorf("%s continues with revision %d", name, r)
		}
	}

	const ahead = 1 << 60
	w.revisioned(k, kv.RevisionedRequest{Jump: &kv.Jump{To: ahead}})
	dir, _ = w.take(What{})
	var notes []string
	must(t, w.restore(dir, "etcd", "ahead", Options{Note: func(s string) { notes = append(notes, s) }}))
	warned := slices.ContainsFunc(notes, func(s string) bool { return strings.Contains(s, "ahead of the cluster's clock") })
	if r := w.revise("ahead", "a", "3"); r <= ahead+1 || !warned {
		t.Errorf("ahead of the clock it continues with revision %d, and says %q", r, notes)
	}
}

// fenced takes the lock and passes a fence with its token.
func (w *world) fenced(keyspace string) uint64 {
	w.t.Helper()
	l, err := w.Group("job").Lock(w.ctx, time.Minute)
	must(w.t, err)
	_, err = w.In(keyspace).Update(w.ctx, func(ctx context.Context, tx *client.Tx) error { return tx.Fence(ctx, []byte("fence"), l.Token) })
	must(w.t, err)
	must(w.t, l.Unlock(w.ctx))
	return l.Token
}

func TestTokensKeepGrowing(t *testing.T) {
	t.Parallel()
	tokensKeepGrowing(t)
}

func tokensKeepGrowing(t testing.TB) {
	from := newWorld(t, 1)
	for range 5 {
		from.fenced("default")
	}
	whole, _ := from.take(What{})
	one, _ := from.take(What{Keyspace: "default"})
	lost := from.fenced("default")
	grows := func(w *world, keyspace string) {
		t.Helper()
		token := w.fenced(keyspace)
		if token <= lost {
			t.Fatalf("token %d follows %d", token, lost)
		}
		lost = token
	}

	running := newWorld(t, 1)
	held, err := running.Group("other").Lock(running.ctx, time.Minute)
	must(t, err)
	must(t, running.restore(one, "default", "data", small))
	grows(running, "data")
	must(t, held.Check(running.ctx))

	for _, only := range []string{"", "default"} {
		w := newWorld(t, 1)
		must(t, w.restore(whole, only, "", with(RevisionsExact)))
		grows(w, "default")
	}
}

func TestTokensGrowAfterManyRestores(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.fenced("default")
	dir, _ := w.take(What{Keyspace: "default"})
	leases := w.keyspace(kv.KeyspaceLeases)
	for i := range kv.Revision(kv.RevisionGapsMax) {
		w.revisioned(leases, kv.RevisionedRequest{Jump: &kv.Jump{To: 10 * (i + 1)}})
	}
	must(t, w.restore(dir, "default", "copy", small))
	if token := w.fenced("copy"); token < 1e15 {
		t.Errorf("token %d has not jumped", token)
	}
}
