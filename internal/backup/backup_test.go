package backup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// repeat runs steps until the test ends, and counts them.
func (w *world) repeat(workers int, step func() error) *atomic.Int64 {
	var all sync.WaitGroup
	var steps atomic.Int64
	w.t.Cleanup(all.Wait)
	for range workers {
		all.Go(func() {
			for ; w.ctx.Err() == nil; steps.Add(1) {
				if err := step(); err != nil && w.ctx.Err() == nil {
					w.t.Error(err)
					return
				}
			}
		})
	}
	return &steps
}

func TestSumHoldsUnderTransfers(t *testing.T) {
	t.Parallel()
	const accounts = 200
	w := newWorld(t, 3)
	w.create("ranged", client.ByRange(numbered(70), numbered(140)))
	w.create("hashed", client.ByHash(3))
	w.fill("ranged", accounts, "100")
	w.fill("hashed", accounts, "100")
	transfers := w.repeat(4, func() error {
		_, err := w.Update(w.ctx, func(_ context.Context, tx *client.Tx) error {
			n := 1 + rand.Int64N(9)
			tx.In("ranged").Add(numbered(rand.IntN(accounts)), -n)
			tx.In("hashed").Add(numbered(rand.IntN(accounts)), n)
			return nil
		})
		return err
	})
	to := newWorld(t, 1)
	var dir string
	for round := range 4 {
		before := transfers.Load()
		poll.Until(w.t, "transfers", func() bool { return transfers.Load() > before+20 })
		var s Summary
		dir, s = w.take(What{Since: dir})
		sum := 0
		for _, name := range []string{"ranged", "hashed"} {
			as := fmt.Sprint(name, round)
			must(t, to.restore(dir, name, as, small))
			to.has(as, w.content(name, client.WithBound(client.At(s.Timestamp))))
			for _, v := range to.content(as) {
				n, _ := strconv.Atoi(v)
				sum += n
			}
		}
		if sum != 2*accounts*100 {
			t.Fatalf("backup %d has the sum %d", round, sum)
		}
	}
}

func TestChainOfIncrements(t *testing.T) {
	t.Parallel()
	w, to := newWorld(t, 1), newWorld(t, 1)
	w.create("kept", client.ByRange(numbered(500)), client.WithRetention(48*time.Hour))
	for _, name := range []string{"dropped", "again"} {
		w.create(name, client.ByHash(2))
		w.put(name, "old", "1")
	}
	w.fill("kept", 1000, strings.Repeat("v", 200))
	w.put("default", strings.Repeat("\xff", kv.KeyBytesMax), strings.Repeat("\x00", kv.ValueBytesMax))
	dir, _ := w.take(What{})
	first := dir
	must(t, w.Admin().DropKeyspace(w.ctx, "dropped"))
	must(t, w.Admin().DropKeyspace(w.ctx, "again"))
	w.create("again", client.ByHash(3))
	w.put("again", "new", "")
	for round := range 4 {
		keys := rand.Perm(1100)
		w.update("kept", 400, func(tx *client.Tx, i int) {
			if i%2 == 0 {
				tx.Delete(numbered(keys[i]))
			} else {
				tx.Put(numbered(keys[i]), []byte(strings.Repeat("w", 100*round)))
			}
		})
		var s Summary
		if dir, s = w.take(What{Since: dir}); s.Keys > 401 {
			t.Fatalf("an increment of 400 changes: %+v", s)
		}
	}
	must(t, to.restore(dir, "", "", small))
	for _, name := range []string{"default", "kept", "again"} {
		to.has(name, w.content(name))
		got, want := to.keyspace(name), w.keyspace(name)
		if got.ID, got.Recreated = want.ID, want.Recreated; got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	if all, err := to.Admin().Keyspaces(w.ctx); err != nil || len(all) != 3 {
		t.Errorf("%v, %v", all, err)
	}

	must(t, os.Rename(first, first+"-moved"))
	refused(t, to.restore(dir, "", "", small), kv.NotFound, "--base")
	_, err := Open(w.ctx, dir, "", []string{first + "-moved"}, small)
	must(t, err)
	refused(t, to.try(t.TempDir(), What{Since: dir}, small), kv.Invalid, "another cluster")
}

func TestNothingIsOverwritten(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.create("other", client.ByHash(2))
	w.fill("default", 3*batchKeys, "v")
	dir, _ := w.take(What{})
	refused(t, w.try(dir, What{}, small), kv.Exists, "complete backup")
	refused(t, w.try(filepath.Dir(dir), What{}, small), kv.Exists, "not empty")
	refused(t, w.restore(dir, "default", "other", small), kv.Exists, "scheme")
	refused(t, w.restore(dir, "nobody", "", small), kv.NotFound, "other")
	must(t, w.Admin().DropKeyspace(w.ctx, "other"))
	refused(t, w.restore(dir, "", "", small), kv.Exists, `"default" is not empty`)
	if w.keyspace("other").ID != 0 {
		t.Error("a restore that was refused has made a keyspace")
	}
	for as, key := range map[string]string{"same-key": "k00007", "other-key": "a"} {
		refused(t, w.restore(dir, "default", as, at(1, func() { w.put(as, key, "mine") })), kv.Exists, key, "another client")
		if got := w.content(as)[key]; got != "mine" {
			t.Errorf("%s is %q", key, got)
		}
	}
}

func TestInterruptedAgainAndAgain(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	w, to, dir := newWorld(t, 1), newWorld(t, 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	w.create("gone", client.ByRange())
	k := w.keyspace("etcd")
	for range 2 {
		w.revisioned(k, revisionedPut(k, "a", strings.Repeat("v", pageBytes), 0))
	}
	w.fill("default", 250, strings.Repeat("v", pageBytes/50))
	want, history := w.content("default"), w.state("etcd", 0)
	x, o := w.interrupted(3)
	if x.try(dir, What{}, o) == nil {
		t.Fatal("it was not interrupted")
	}
	refused(t, to.restore(dir, "", "", small), kv.NotFound, "not complete")
	refused(t, w.try(dir, What{At: 1}, small), kv.Exists, "other flags")
	files, _ := filepath.Glob(filepath.Join(dir, "*.kvb"))
	kept, _ := os.Stat(files[0])
	must(t, os.Truncate(files[2], 1000))
	w.fill("default", 300, "later")
	w.revisioned(k, kv.RevisionedRequest{Compact: &kv.Compact{Revision: w.revisioned(k, revisionedPut(k, "a", "later", 0)).Revision}})
	must(t, w.Admin().DropKeyspace(w.ctx, "gone"))
	resumed := at(1, func() { refused(t, w.try(dir, What{}, small), kv.Exists, "another backup") })
	refused(t, w.try(dir, What{}, resumed), kv.Limit, `lacks the keyspaces ["gone"]`, "can be restored")
	if now, _ := os.Stat(files[0]); !os.SameFile(kept, now) {
		t.Error("a sound file was written again")
	}

	for n := 1; ; n *= 3 {
		x, o := to.interrupted(n)
		if err := x.restore(dir, "", "", o); x.ctx.Err() == nil {
			must(t, err)
			break
		}
	}
	to.has("default", want)
	if got := to.state("etcd", 0); got != history {
		t.Errorf("%s, want %s", got, history)
	}
}

func TestMomentsOfThePast(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	then := w.put("default", "a", "then")
	w.put("default", "a", "now")
	dir, _ := w.take(What{At: then})
	must(t, w.restore(dir, "default", "then", small))
	w.has("then", map[string]string{"a": "then"})
	refused(t, w.try(t.TempDir(), What{At: 2 * then}, small), kv.Future)
	refused(t, w.try(t.TempDir(), What{At: then / 2}, small), kv.TooOld, "later time")
	refused(t, w.try(t.TempDir(), What{At: then - 1, Since: dir}, small), kv.Invalid, "older backup")

	poll.Until(w.t, "old versions are collected", func() bool {
		w.nodes.Advance(time.Hour)
		w.put("default", "a", "later")
		_, err := w.Get(w.ctx, []byte("a"), client.WithBound(client.At(then)))
		return kv.KindOf(err) == kv.TooOld
	})
	next := t.TempDir()
	refused(t, w.try(next, What{Since: dir}, small), kv.TooOld, "take a full backup")
	refused(t, w.try(next, What{At: then}, small), kv.TooOld, "later time")
	must(t, w.try(next, What{}, small))
}

func TestKeysStillExpire(t *testing.T) { betweenVersions(t, keysStillExpire) }

func keysStillExpire(t *testing.T, w, to *world) {
	lease, err := w.GrantLease(w.ctx, time.Hour)
	must(t, err)
	w.put("default", "leased", "", client.WithLease(lease))
	w.put("default", "over", "", client.WithTTL(time.Hour))
	w.put("default", "stays", "", client.WithTTL(time.Hour))
	w.put("default", "first", "", client.WithTTL(3*time.Hour))
	dir, _ := w.take(What{})
	w.put("default", "stays", "")
	now := w.put("default", "second", "", client.WithTTL(3*time.Hour))
	dir, _ = w.take(What{Since: dir})

	to.create("clock", client.ByRange())
	to.nodes.Advance(2 * time.Hour)
	poll.Until(to.t, "it is later", func() bool {
		return to.put("clock", "a", "").UnixMillis() > now.UnixMillis()+2*time.Hour.Milliseconds()
	})
	must(t, to.restore(dir, "", "", small))
	to.has("default", map[string]string{"leased": "", "stays": "", "first": "", "second": ""})
	to.nodes.Advance(61 * time.Minute)
	must(t, to.RevokeLease(w.ctx, lease.ID()))
	poll.Until(to.t, "keys expire", func() bool { return len(to.content("default")) <= 1 })
	to.has("default", map[string]string{"stays": ""})
	must(t, to.restore(dir, "default", "late", accepting(small)))
	to.has("late", map[string]string{"stays": ""})
}

func TestRevisionsAreKept(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.create("etcd", client.Revisioned())
	k := w.keyspace("etcd")
	restored := func(what What, as string, oldest, newest kv.Revision) string {
		t.Helper()
		dir, _ := w.take(what)
		exact := small
		exact.Revisions = RevisionsExact
		must(t, w.restore(dir, "etcd", as, exact))
		for r := oldest; r <= newest; r++ {
			if got, want := w.state(as, r), w.state("etcd", r); got != want {
				t.Fatalf("%s at %d: %s, want %s", as, r, got, want)
			}
		}
		if a := w.revisioned(w.keyspace(as), kv.RevisionedRequest{State: &kv.StateQuery{}}); a.Revision != newest {
			t.Fatalf("%s is at revision %d, want %d", as, a.Revision, newest)
		}
		return dir
	}
	empty := restored(What{}, "empty", 1, 1)
	w.revisioned(k, kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: -7, TTL: time.Hour}}})
	w.revisioned(k, revisionedPut(k, "a", "1", 0))
	w.revisioned(k, revisionedPut(k, "b", "1", 0))
	w.revisioned(k, revisionedPut(k, "b", "2", -7))
	w.revisioned(k, kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	dir := restored(What{Since: empty}, "compacted", 3, 4)
	then := w.pass()
	w.revisioned(k, kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: -7}})
	restored(What{Since: dir}, "increment", 3, 5)
	restored(What{At: then}, "past", 3, 4)
	for _, as := range []string{"compacted", "past"} {
		w.revisioned(w.keyspace(as), kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: -7}})
		if got := w.state(as, 0); got != w.state("etcd", 0) {
			t.Errorf("%s after the end of the lease: %s", as, got)
		}
	}
	refused(t, w.restore(dir, "etcd", "", small), kv.Exists, "not empty")
	w.revisioned(k, kv.RevisionedRequest{Compact: &kv.Compact{Revision: 5}})
	refused(t, w.try(t.TempDir(), What{At: then, Keyspace: "etcd"}, small), kv.TooOld, "compacted")
	restored(What{Since: dir}, "just-in-time", 5, 5)
}

// One client counts in two keyspaces, in turns: no backup has a write without those before it.
func TestRevisionsBelongToTheMoment(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	w.create("etcd", client.Revisioned())
	k := w.keyspace("etcd")
	w.put("default", "n", "1")
	steps := w.repeat(1, func() error {
		put := revisionedPut(k, "n", "", 0)
		a, bad := w.Admin().Router().Revisioned(w.ctx, k, &put)
		if bad != nil {
			return bad
		}
		_, err := w.Put(w.ctx, []byte("n"), fmt.Append(nil, a.Revisioned.Revision))
		return err
	})
	exact := 0
	poll.Until(w.t, "20 exact backups", func() bool {
		dir, s := w.take(What{})
		m, err := newRun(small).openManifest(w.ctx, dirAt(t, dir))
		must(t, err)
		h := m.find(k.ID).History
		n, _ := strconv.Atoi(w.content("default", client.WithBound(client.At(s.Timestamp)))["n"])
		if ahead := int(h.Revision) - n; ahead < 0 || h.Exact && ahead > 1 {
			t.Fatalf("%+v beside the count %d", h, n)
		}
		if h.Exact && steps.Load() > 0 {
			exact++
		}
		return exact == 20
	})
}
