package undo

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

func numbered(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// TestWriteJustBeforeTheCommit writes a key after the undo has found it unchanged.
func TestWriteJustBeforeTheCommit(t *testing.T) {
	eachScheme(t, func(w *world) {
		// The first value is the mistake, and the others race with the undo. "" deletes the key.
		for i, values := range [][]string{{"", "new"}, {"", "new", ""}, {"", "old", ""}, {"bad", "new"}, {"bad", ""}, {"bad", "bad"}} {
			key := fmt.Sprint("p/", i)
			o := w.options(key, w.put("old", key), w.put(values[0], key))
			o.AllChanges = true
			u := w.open(o)
			race := sync.OnceFunc(func() {
				for _, v := range values[1:] {
					w.put(v, key)
				}
			})
			u.keys = intercepted{u.keys, func(write func() *kv.Error) *kv.Error { race(); return write() }}
			w.apply(u, Counts{Skipped: 1})
			w.expect(key, map[string]row{key: {value: values[len(values)-1]}})
		}
	})
}

// TestExpiry checks that expired keys stay deleted, and that restored keys still expire.
func TestExpiry(t *testing.T) {
	eachScheme(t, func(w *world) {
		after := w.put("v", "p/plain")
		w.del("p/plain") // at version 12 in the first keyspace, before the expiry index exists
		ended, live := w.grant(), w.grant()
		w.write(row{value: "v", lease: ended}, 0, numbered("p/ended", 100)...)
		w.write(row{value: "v", lease: live}, 0, "p/live")
		want := Counts{Restored: 2, Unleased: 100}
		if !w.etcd() {
			w.write(row{value: "v"}, time.Millisecond, numbered("p/timed", 200)...)
			want[Expired] += 200
		}
		w.revoke(ended)
		eventually(w, "the keys expire", func() bool { return len(w.rows("p/")) == 1 })
		u := w.open(w.options("p/", after, w.del("p/live")))
		w.apply(u, want)
		w.expect("p/", map[string]row{"p/plain": {value: "v"}, "p/live": {value: "v", lease: live}})
		w.revoke(live)
		eventually(w, "the restored key expires", func() bool { return len(w.rows("p/")) == 1 })
		w.apply(u, Counts{Done: 1, Expired: want[Expired], Unleased: 101})
	})
}

// TestKeysDeletedAfterTheirLease ends the interval with a lease, before the sweeper deletes its keys.
func TestKeysDeletedAfterTheirLease(t *testing.T) {
	eachScheme(t, func(w *world) {
		ended, live := w.grant(), w.grant()
		w.write(row{value: "v", lease: ended}, 0, "p/a", "p/b", "p/replaced", "q/outside")
		w.write(row{value: "v", lease: live}, 0, "p/live")
		after := w.put("v", "p/replaced")
		w.revoke(ended)
		o := w.options("p/", after, w.put("v", "other"))
		w.apply(w.open(o), Counts{Unleased: 2})
		eventually(w, "the keys expire", func() bool { return len(w.rows("p/")) == 2 })
		w.apply(w.open(o), Counts{Unleased: 2})
		o.AllChanges = true
		w.apply(w.open(o), Counts{Unleased: 2})
	})
}

func TestLeaseEndsJustBeforeTheCommit(t *testing.T) {
	eachScheme(t, func(w *world) {
		lease := w.grant()
		w.put("v", "p/a")
		u := w.open(w.options("p/", w.write(row{value: "v", lease: lease}, 0, "p/b"), w.del("p/a", "p/b")))
		revoke := sync.OnceFunc(func() { w.revoke(lease) })
		u.keys = intercepted{u.keys, func(write func() *kv.Error) *kv.Error { revoke(); return write() }}
		_, err := u.Apply(w.Context(), ignore)
		w.ok(err)
		eventually(w, "the leased key is gone", func() bool { return len(w.rows("p/b")) == 0 })
		w.expect("p/", map[string]row{"p/a": {value: "v"}})
	})
}

// TestEdgesOfTheRange includes the prefixes that have no upper bound, and the longest key.
func TestEdgesOfTheRange(t *testing.T) {
	eachScheme(t, func(w *world) {
		keys := []string{"\x00", "p", "p/", "p/\xff", "p0", "\xff", strings.Repeat("\xff", kv.KeyBytesMax)}
		after := w.put("v", keys...)
		want := w.rows("")
		w.del(keys...)
		until := w.del(append(keys, "p/never")...)
		w.apply(w.open(w.options("p/", after, until)), Counts{Restored: 2})
		w.apply(w.open(w.options("\xff", after, until)), Counts{Restored: 2})
		w.apply(w.open(w.options("", after, until)), Counts{Restored: 3, Done: 4})
		w.expect("", want)
	})
}

// TestUndoOfAnUndo depends on the history that the first undo must leave intact.
func TestUndoOfAnUndo(t *testing.T) {
	eachScheme(t, func(w *world) {
		o := w.options("p/", w.put("first", "p/a", "p/z"), w.put("second", "p/a", "p/z"))
		o.AllChanges = true
		for _, want := range []string{"first", "second"} {
			w.apply(w.open(o), Counts{Restored: 2})
			w.expect("p/", map[string]row{"p/a": {value: want}, "p/z": {value: want}})
			o.After, o.Until = o.Until, w.put("v", "other")
		}
	})
}

// measured fails the test if a commit is larger than its pages and one value.
type measured struct {
	keyspace
	t *testing.T
}

func (k measured) write(ctx context.Context, items []*item, checked Point) *kv.Error {
	size := 0
	for _, x := range items[1:] {
		size += x.size()
	}
	if size > 2*pageBytes || len(items) > batchKeysMax {
		k.t.Errorf("a commit has %d keys and over %d bytes", len(items), size)
	}
	return k.keyspace.write(ctx, items, checked)
}

// TestLargeDeletion undoes one commit that exceeds a page, a batch and a window.
func TestLargeDeletion(t *testing.T) {
	testenv.Long(t)
	eachScheme(t, func(w *world) {
		small, large := numbered("p/small", windowKeysMax+1), numbered("p/large", 12)
		w.put("v", small...)
		after := w.put(strings.Repeat("a", pageBytes/2), large...)
		w.put(strings.Repeat("b", pageBytes/2), large[6:]...)
		want, n := w.rows("p/large"), int64(len(small)+len(large))
		u := w.open(w.options("p/", after, w.del(append(small, large...)...)))
		u.keys = measured{u.keys, w.T}
		w.apply(u, Counts{Restored: n})
		w.apply(u, Counts{Done: n})
		w.expect("p/large", want)
	})
}

func TestWindowIsBounded(t *testing.T) {
	w := window{Undo: &Undo{windowKeys: windowKeysMax}, items: map[string]*item{}}
	value := make([]byte, windowBytesMax/8)
	for i := byte(30); i > 0; i-- {
		w.add(version{key: kv.Key{i}, at: 2, exists: true, value: value})
		if len(w.items) > 8 {
			t.Fatalf("the window has %d values of %d bytes", len(w.items), len(value))
		}
	}
	if len(w.items) != int(w.span.End[0])-1 {
		t.Errorf("the window has %d keys, and ends at %v", len(w.items), w.span.End)
	}
}

func (w *world) refused(o Options, want kv.Kind) {
	w.Helper()
	if err := w.try(o); err == nil || err.Kind != want {
		w.Errorf("the undo of %q returned %v, want %v", o.Prefix, err, want)
	}
}

func (w *world) try(o Options) *kv.Error {
	u, err := Open(w.Context(), w.client.Admin().Router(), o)
	if err == nil {
		defer u.Close()
		_, err = u.Apply(w.Context(), ignore)
	}
	return err
}

func TestUserOfAPrefix(t *testing.T) {
	eachScheme(t, func(w *world) {
		name, admin := w.ks.Name, w.client.Admin()
		w.ok(admin.AddUser(w.Context(), name))
		w.ok(admin.Grant(w.Context(), name, client.Grant{Verb: client.VerbWrite, Keyspace: name, Prefix: []byte("p/")}))
		w.ok(admin.Grant(w.Context(), name, client.Grant{Verb: client.VerbRead, Keyspace: name, Prefix: []byte("r/")}))
		user := *w
		user.client = w.cluster.Client(client.WithCerts(w.cluster.Certs(name))).In(name)
		keys := numbered("p/a", 2*lookupsParallel)
		w.write(row{value: "v"}, time.Hour, keys...)
		user.write(row{value: "v", lease: user.grant()}, 0, "p/b")
		w.write(row{value: "v", lease: w.grant()}, 0, "p/foreign")
		want := w.rows("")
		after, until := w.put("v", "r/a", "s/a"), w.del(append(keys, "p/b", "r/a", "s/a")...)
		u := user.open(w.options("p/", after, until))
		user.apply(u, Counts{Restored: int64(len(keys)) + 1})
		for _, prefix := range []string{"r/", "s/", ""} {
			user.refused(w.options(prefix, after, until), kv.Denied)
		}
		w.expect("", want)
		if o := w.options("p/", until, w.del("p/foreign")); w.etcd() {
			user.refused(o, kv.Denied)
		} else {
			w.ok(user.try(o))
			w.expect("p/foreign", want)
		}
	})
}

func TestRefusals(t *testing.T) {
	eachScheme(t, func(w *world) {
		after, until := w.put("v", "p/a"), w.del("p/a")
		w.refused(w.options("p/", until, until), kv.Invalid)
		w.refused(w.options("p/", 0, until), kv.Invalid)
		w.refused(w.options("p/", after, 2*until), kv.Future)
		o := w.options("p/", after, until)
		internal := o
		internal.Keyspace = kv.Keyspace{Name: kv.KeyspaceExpiry, Scheme: kv.SchemeRange}
		w.refused(internal, kv.Invalid)
		if w.etcd() {
			w.revisioned(kv.RevisionedRequest{Compact: &kv.Compact{Revision: kv.Revision(after)}})
			w.apply(w.open(o), Counts{Restored: 1})
			w.revisioned(kv.RevisionedRequest{Compact: &kv.Compact{Revision: kv.Revision(until)}})
			w.refused(o, kv.TooOld)
		}
		w.ok(w.client.Admin().DropKeyspace(w.Context(), w.ks.Name))
		w.ok(w.client.Admin().CreateKeyspace(w.Context(), w.ks.Name, client.ByRange()))
		w.refused(o, kv.NotFound)
	})
}

// TestRetention lets first the expiry index, if there is one, and then the values leave their retention periods.
func TestRetention(t *testing.T) {
	eachScheme(t, func(w *world) {
		if w.ks.Scheme != kv.SchemeRange {
			w.Skip("the clock is advanced for one keyspace only")
		}
		o := w.options("p/", w.write(row{value: "v"}, time.Millisecond, "p/a"), w.del("p/a"))
		names := []string{`"range"`}
		if w.indexed() {
			w.ok(w.client.Admin().SetRetention(w.Context(), kv.KeyspaceExpiry, 2*time.Hour))
			names = []string{kv.KeyspaceExpiry, `"range"`}
		}
		for _, lacking := range names {
			retention := time.Hour
			if lacking == kv.KeyspaceExpiry {
				retention = kv.RetentionMax
			}
			w.ok(w.client.Admin().SetRetention(w.Context(), w.ks.Name, retention))
			eventually(w, lacking+" lacks the versions", func() bool {
				w.cluster.Advance(time.Hour)
				w.put("v", "other")
				err := w.try(o)
				return err != nil && err.Kind == kv.TooOld && strings.Contains(err.Message, lacking)
			})
		}
		w.expect("p/", nil)
	})
}

// TestRevivedKeyIsReported writes the history that an undo leaves if it is killed before retract.
func TestRevivedKeyIsReported(t *testing.T) {
	eachScheme(t, func(w *world) {
		u := w.open(w.options("p/", w.put("old", "p/a"), w.del("p/a")))
		w.put("new", "p/a")
		w.del("p/a")
		w.put("old", "p/a")
		w.apply(u, Counts{Skipped: 1})
	})
}

// TestDroppedExpiryIndex removes the only evidence that a key was deleted by its TTL.
func TestDroppedExpiryIndex(t *testing.T) {
	eachScheme(t, func(w *world) {
		if !w.indexed() {
			w.Skip("the keyspace stores its own lifetimes")
		}
		after := w.write(row{value: "v"}, time.Millisecond, "p/a")
		eventually(w, "the key expires", func() bool { return len(w.rows("p/")) == 0 })
		o := w.options("p/", after, w.put("v", "other"))
		_, _, err := w.client.Admin().Restrict(w.Context(), kv.RestrictionChange{Keyspace: kv.KeyspaceExpiry, Protected: new(false)})
		w.ok(err)
		w.ok(w.client.Admin().DropKeyspace(w.Context(), kv.KeyspaceExpiry))
		w.client = w.cluster.Client().In(w.ks.Name) // like kvcli, it has no cached map
		w.refused(o, kv.NotFound)
		w.write(row{value: "v"}, time.Hour, "other") // creates the index again
		w.refused(o, kv.NotFound)
		w.expect("p/", nil)
	})
}

// TestUpgrade checks that the conversion of the expiry index cannot make a restored key permanent.
func TestUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	t.Parallel()
	tb := &held.TB{TB: t, Version: kv.VersionSafeDefaults - 1}
	w := newWorld(t, kvtest.NewServer(tb), "range", client.ByRange())
	before := w.options("p/", w.write(row{value: "v"}, time.Hour, "p/a", "p/b"), w.del("p/a"))
	overtaken, want := w.open(before), w.rows("p/")
	tb.Version = 0
	w.cluster.Kill(0)
	w.cluster.Restart(0)
	eventually(w, "the index is converted", func() bool { return !w.indexed() })

	w.refused(before, kv.TooOld)
	if _, err := overtaken.Plan(w.Context(), ignore); err == nil {
		t.Error("an undo has used the index after its conversion")
	}
	w.apply(w.open(w.options("p/", w.put("v", "other"), w.del("p/b"))), Counts{Restored: 1})
	w.expect("p/", want)
}
