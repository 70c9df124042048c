package undo

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// world is one keyspace, with the same calls for every scheme.
type world struct {
	*testing.T
	cluster *kvtest.Cluster
	client  *client.Client
	ks      kv.Keyspace
	leases  map[kv.LeaseID]*client.Lease
}

// row is the state of a key. The zero row is an absent key.
type row struct {
	value string
	lease kv.LeaseID
	end   kv.Timestamp // of the TTL
}

func eachScheme(t *testing.T, test func(*world)) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	t.Parallel()
	c := kvtest.NewSecureCluster(t, 1)
	schemes := []client.Scheme{client.ByRange([]byte("1/2"), []byte("p/c")), client.ByHash(3), client.Revisioned()}
	for i, name := range []string{"range", "hash", "etcd"} {
		t.Run(name, func(t *testing.T) { test(newWorld(t, c, name, schemes[i])) })
	}
	t.Run("range at version 12", func(t *testing.T) {
		old := kvtest.NewSecureCluster(&held.TB{TB: t, Version: kv.VersionSafeDefaults - 1}, 1)
		test(newWorld(t, old, "range", schemes[0]))
	})
}

func newWorld(t *testing.T, c *kvtest.Cluster, name string, scheme client.Scheme) *world {
	w := &world{T: t, cluster: c, client: c.Client().In(name), leases: map[kv.LeaseID]*client.Lease{}}
	w.ok(w.client.Admin().CreateKeyspace(t.Context(), name, scheme))
	ks, err := w.client.Admin().Router().Keyspace(t.Context(), name)
	w.ok(err)
	w.ks = ks
	return w
}

// indexed reports whether the keyspace's lifetimes may be in the expiry index.
func (w *world) indexed() bool {
	return !w.etcd() && w.client.Admin().Router().LifetimesFrom(w.ks.Name) == 0
}

func (w *world) ok(err error) {
	w.Helper()
	if kv.AsError(err) != nil {
		w.Fatal(err)
	}
}

func (w *world) etcd() bool { return w.ks.Scheme == kv.SchemeRevisioned }

func (w *world) revisioned(q kv.RevisionedRequest) *kv.RevisedAnswer {
	a, err := w.client.Admin().Router().Revisioned(w.Context(), w.ks, &q)
	w.ok(err)
	return a.Revisioned
}

// write commits a row to all keys. An etcd keyspace ignores the TTL.
func (w *world) write(r row, ttl time.Duration, keys ...string) Point {
	if w.etcd() {
		t := &kv.Transaction{}
		for _, k := range keys {
			op := deletion(w.ks.FullKey([]byte(k)))
			if r.value != "" {
				op = kv.Operation{Put: &kv.RevisionPut{Key: op.Delete.Key, Value: []byte(r.value), Lease: r.lease}}
			}
			t.Then = append(t.Then, op)
		}
		return Point(w.revisioned(kv.RevisionedRequest{Transaction: t}).Revision)
	}
	var opts []client.WriteOption
	if ttl != 0 {
		opts = append(opts, client.WithTTL(ttl))
	}
	if r.lease != 0 {
		opts = append(opts, client.WithLease(w.leases[r.lease]))
	}
	done, err := w.client.Update(w.Context(), func(_ context.Context, tx *client.Tx) error {
		for _, k := range keys {
			if r.value == "" {
				tx.Delete([]byte(k))
			} else {
				tx.Put([]byte(k), []byte(r.value), opts...)
			}
		}
		return nil
	})
	w.ok(err)
	return Point(done.Timestamp)
}

func (w *world) put(value string, keys ...string) Point {
	return w.write(row{value: value}, 0, keys...)
}

func (w *world) del(keys ...string) Point { return w.write(row{}, 0, keys...) }

func (w *world) grant() kv.LeaseID {
	if w.etcd() {
		return w.revisioned(kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{TTL: time.Hour}}}).Leases[0].ID
	}
	l, err := w.client.GrantLease(w.Context(), time.Hour)
	w.ok(err)
	w.leases[l.ID()] = l
	return l.ID()
}

func (w *world) revoke(id kv.LeaseID) {
	if w.etcd() {
		w.revisioned(kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: id}})
	} else {
		w.ok(w.leases[id].Revoke(w.Context()))
	}
}

func (w *world) rows(prefix string) map[string]row {
	all := map[string]row{}
	if w.etcd() {
		start := w.ks.FullKey([]byte(prefix))
		for keys := (kv.Keys{Key: start, End: kv.PrefixEnd(start)}); keys.Key != nil; {
			page := w.revisioned(kv.RevisionedRequest{Range: &kv.Range{Keys: keys}}).Result
			for _, r := range page.Rows {
				all[string(w.ks.UserKey(r.Key))] = row{value: string(r.Value), lease: r.Lease}
			}
			keys.Key = page.Resume
		}
		return all
	}
	for p, err := range w.client.Scan(w.Context(), client.Prefix([]byte(prefix))) {
		w.ok(err)
		q := &kv.LifetimeQuery{Key: w.ks.FullKey(p.Key), Version: p.Version, At: p.Version}
		a, err := w.client.Admin().Router().Admin(w.Context(), "", &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: q}})
		w.ok(err)
		all[string(p.Key)] = row{string(p.Value), a.Lifetime.Lease, a.Lifetime.End}
	}
	return all
}

func (w *world) expect(prefix string, want map[string]row) {
	w.Helper()
	got := w.rows(prefix)
	both := maps.Clone(got)
	maps.Copy(both, want)
	for k := range both {
		if strings.HasPrefix(k, prefix) && got[k] != want[k] {
			w.Fatalf("key %.20q is %.20v, want %.20v", k, got[k], want[k])
		}
	}
}

var eventually = poll.Within(2 * time.Minute).Until

func (w *world) options(prefix string, after, until Point) Options {
	return Options{Keyspace: w.ks, Prefix: []byte(prefix), After: after, Until: until, Timeout: time.Minute}
}

func (w *world) open(o Options) *Undo {
	w.Helper()
	u, err := Open(w.Context(), w.client.Admin().Router(), o)
	w.ok(err)
	w.Cleanup(u.Close)
	return u
}

func ignore([]byte, Outcome) {}

func (w *world) apply(u *Undo, want Counts) {
	w.Helper()
	got, err := u.Apply(w.Context(), ignore)
	if err != nil || got != want {
		w.Fatalf("the counts are %v, want %v: %v", got, want, err)
	}
}

// intercepted lets a test act between the checks and a commit, or change the commit's result.
type intercepted struct {
	keyspace
	around func(write func() *kv.Error) *kv.Error
}

func (k intercepted) write(ctx context.Context, items []*item, checked Point) *kv.Error {
	return k.around(func() *kv.Error { return k.keyspace.write(ctx, items, checked) })
}
