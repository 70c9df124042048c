package backup

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/internal/backup/blob"
	"github.com/kvd-db/kvd/internal/testkit/held"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// world is a cluster of real nodes.
type world struct {
	*client.Client
	t     testing.TB
	ctx   context.Context
	nodes *kvtest.Cluster
}

// small makes several files of little data.
var small = Options{fileBytes: 32 << 10, sortBytes: 4 << 10, RetryFor: time.Minute}

func newWorld(t testing.TB, nodes int) *world {
	c := kvtest.NewCluster(t, nodes)
	return &world{Client: c.Client(client.WithEtcdRootPassword("secret")), t: t, ctx: t.Context(), nodes: c}
}

// indexedVersion is the last cluster version with an expiry index.
const indexedVersion = kv.VersionSafeDefaults - 1

// heldWorld returns a node that is held at a cluster version, and a function that ends the hold.
func heldWorld(t testing.TB, v kv.Version) (_ *world, upgrade func()) {
	hold := &held.TB{TB: t, Version: v}
	w := newWorld(hold, 1)
	return w, func() {
		hold.Version = kv.VersionNewest
		w.nodes.Kill(0)
		w.nodes.Restart(0)
		poll.Until(t, "the version advances", func() bool {
			now, err := w.Admin().Topology(w.ctx, "")
			return err == nil && now.Version == kv.VersionNewest
		})
	}
}

// betweenVersions runs a test with a source and a target cluster of each version.
func betweenVersions(t *testing.T, test func(t *testing.T, from, to *world)) {
	t.Parallel()
	for _, from := range []kv.Version{indexedVersion, kv.VersionNewest} {
		for _, to := range []kv.Version{indexedVersion, kv.VersionNewest} {
			t.Run(fmt.Sprint(from, " to ", to), func(t *testing.T) {
				t.Parallel()
				source, _ := heldWorld(t, from)
				target, _ := heldWorld(t, to)
				test(t, source, target)
			})
		}
	}
}

func dirAt(t testing.TB, path string) blob.Dir {
	dir, err := blob.Open(path, blob.Options{})
	must(t, err)
	return dir
}

// withKey returns small with a new key: for a backup, which gets only the public key, and for a
// restore.
func withKey(t testing.TB) (public, private Options) {
	identity, recipient, err := NewKey()
	must(t, err)
	public, private = small, small
	public.EncryptTo, private.Identities = []string{recipient}, []string{identity}
	return public, private
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refused(t testing.TB, err error, kind kv.Kind, words ...string) {
	t.Helper()
	if kv.KindOf(err) != kind {
		t.Fatalf("%v, want %v", err, kind)
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Fatalf("%v: it does not say %q", err, w)
		}
	}
}

func (w *world) create(name string, s client.Scheme, opts ...client.KeyspaceOption) {
	w.t.Helper()
	must(w.t, w.Admin().CreateKeyspace(w.ctx, name, s, opts...))
}

func (w *world) put(keyspace, key, value string, opts ...client.WriteOption) kv.Timestamp {
	w.t.Helper()
	c, err := w.In(keyspace).Put(w.ctx, []byte(key), []byte(value), opts...)
	must(w.t, err)
	return c.Timestamp
}

func numbered(i int) []byte { return fmt.Appendf(nil, "k%05d", i) }

func (w *world) update(keyspace string, n int, write func(tx *client.Tx, i int)) {
	w.t.Helper()
	_, err := w.In(keyspace).Update(w.ctx, func(_ context.Context, tx *client.Tx) error {
		for i := range n {
			write(tx, i)
		}
		return nil
	})
	must(w.t, err)
}

func (w *world) fill(keyspace string, n int, value string) {
	w.t.Helper()
	w.update(keyspace, n, func(tx *client.Tx, i int) { tx.Put(numbered(i), []byte(value)) })
}

func (w *world) content(keyspace string, opts ...client.ScanOption) map[string]string {
	w.t.Helper()
	all := map[string]string{}
	for p, err := range w.In(keyspace).Scan(w.ctx, client.All(), opts...) {
		must(w.t, err)
		all[string(p.Key)] = string(p.Value)
	}
	return all
}

func (w *world) has(keyspace string, want map[string]string) {
	w.t.Helper()
	if got := w.content(keyspace); !maps.Equal(got, want) {
		w.t.Fatalf("keyspace %s has %d keys, want %d:\n%.300s\n%.300s", keyspace, len(got), len(want), fmt.Sprint(got), fmt.Sprint(want))
	}
}

func (w *world) try(dir string, what What, o Options) error {
	_, err := Take(w.ctx, w.Admin().Router(), dir, what, o)
	return err
}

func (w *world) take(what What) (string, Summary) {
	w.t.Helper()
	dir := filepath.Join(w.t.TempDir(), "backup")
	s, err := Take(w.ctx, w.Admin().Router(), dir, what, small)
	must(w.t, err)
	return dir, s
}

func (w *world) restore(dir, only, as string, o Options) error {
	return w.restoreAt(dir, only, as, 0, o)
}

func (w *world) restoreAt(dir, only, as string, at kv.Timestamp, o Options) error {
	c, err := OpenAt(w.ctx, dir, only, at, nil, Options{Endpoint: o.Endpoint, Identities: o.Identities, sortBytes: o.sortBytes})
	if err == nil {
		_, err = c.Restore(w.ctx, w.Admin().Router(), as, o)
	}
	return err
}

// at calls do at the n-th report of progress.
func at(n int, do func()) Options {
	o := small
	o.Workers, o.Progress = 1, func(Progress) {
		if n--; n == 0 {
			do()
		}
	}
	return o
}

// interrupted is the world for an operation that ends at its n-th report of progress.
func (w *world) interrupted(n int) (*world, Options) {
	ctx, cancel := context.WithCancel(w.ctx)
	x := *w
	x.ctx = ctx
	return &x, at(n, cancel)
}

func (w *world) keyspace(name string) kv.Keyspace {
	w.t.Helper()
	t, err := w.Admin().Topology(w.ctx, "")
	must(w.t, err)
	return named(t, name)
}

func (w *world) revisioned(k kv.Keyspace, q kv.RevisionedRequest) *kv.RevisedAnswer {
	w.t.Helper()
	a, err := w.Admin().Router().Revisioned(w.ctx, k, &q)
	if err != nil {
		w.t.Fatal(err)
	}
	return a.Revisioned
}

func revisionedPut(k kv.Keyspace, key, value string, lease kv.LeaseID) kv.RevisionedRequest {
	put := &kv.RevisionPut{Key: k.FullKey([]byte(key)), Value: []byte(value), Lease: lease}
	return kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: put}}}}
}

// state is all keys of a revisioned keyspace at a revision, as text.
func (w *world) state(name string, at kv.Revision) (text string) {
	w.t.Helper()
	k := w.keyspace(name)
	for _, x := range w.revisioned(k, kv.RevisionedRequest{Range: &kv.Range{Keys: kv.Keys{Key: k.Span().Start, End: k.Span().End}, Revision: at}}).Result.Rows {
		text += fmt.Sprintf("%s=%.10s@%d,%d,%d,%d ", stripKeyspace(x.Key), x.Value, x.CreateRevision, x.ModRevision, x.Version, x.Lease)
	}
	return text
}
