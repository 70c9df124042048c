package upgrade

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// lifetimes writes keys with TTLs, leases or both through this tree's client, and knows what each must have.
type lifetimes struct {
	t     *testing.T
	c     *cluster.Cluster
	db    *client.Client
	lease *client.Lease
	keys  []lifetime // the key with the index i is lifetimeKey(i)
	stop  func()
}

type lifetime struct {
	ends   time.Time // zero without a TTL
	leased bool
}

// The TTLs are whole hours, so that any two differ by far more than the time that a write can take.
const lifetimeSlack = 10 * time.Minute

func lifetimeKey(i int) []byte { return fmt.Append(nil, i) }

func newLifetimes(t *testing.T, c *cluster.Cluster) *lifetimes {
	c.MustCLI(t, "keyspace", "create", "lifetimes", "--split-at", "2,5")
	l := &lifetimes{t: t, c: c, db: c.Client(t).In("lifetimes"), stop: func() {}}
	var err error
	l.lease, err = l.db.GrantLease(t.Context(), time.Hour)
	must(t, err)
	return l
}

// add writes n new keys in one transaction.
func (l *lifetimes) add(n int) {
	first := len(l.keys)
	var options [][]client.WriteOption
	for i := first; i < first+n; i++ {
		var life lifetime
		var o []client.WriteOption
		if ttl := time.Duration(1+i%7) * time.Hour; i%4 < 2 {
			life.ends = time.Now().Add(ttl)
			o = append(o, client.WithTTL(ttl))
		}
		if i%2 == 1 {
			life.leased = true
			o = append(o, client.WithLease(l.lease))
		}
		l.keys = append(l.keys, life)
		options = append(options, o)
	}
	l.insist(func() (client.Commit, error) {
		return l.db.Update(l.t.Context(), func(_ context.Context, tx *client.Tx) error {
			for i, o := range options {
				tx.Put(lifetimeKey(first+i), []byte("0"), o...)
			}
			return nil
		})
	})
}

// insist repeats an idempotent write while a restart or a busy machine makes it fail.
func (l *lifetimes) insist(write func() (client.Commit, error)) {
	for began := time.Now(); ; {
		_, err := write()
		passing := slices.Contains([]kv.Kind{kv.Unavailable, kv.Timeout, kv.Ambiguous}, kv.KindOf(err))
		if passing && time.Since(began) < cluster.Patience {
			continue
		}
		if err != nil {
			l.t.Errorf("a write with a lifetime failed: %v", err)
		}
		return
	}
}

// startLifetimes adds keys, and keeps and renews the lifetimes of earlier ones, until verify is called.
func startLifetimes(t *testing.T, c *cluster.Cluster) *lifetimes {
	l, ctx := newLifetimes(t, c), t.Context()
	l.add(200)
	running, stop := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() {
		for ; running.Err() == nil && !t.Failed(); time.Sleep(50 * time.Millisecond) {
			l.add(3)
			kept, renewed := lifetimeKey(rand.N(len(l.keys))), rand.N(len(l.keys))
			l.insist(func() (client.Commit, error) { return l.db.Put(ctx, kept, []byte("1"), client.KeepTTL()) })
			ttl := time.Duration(10+rand.N(100)) * time.Hour
			l.keys[renewed].ends = time.Now().Add(ttl)
			l.insist(func() (client.Commit, error) { return l.db.Renew(ctx, lifetimeKey(renewed), ttl) })
		}
	})
	l.stop = func() {
		stop()
		group.Wait()
	}
	t.Cleanup(l.stop)
	return l
}

// verify checks the expiry time of each key. It then ends the lease, which must delete exactly its keys.
func (l *lifetimes) verify() {
	t, want := l.t, map[string]lifetime{}
	l.stop()
	for i, life := range l.keys {
		want[string(lifetimeKey(i))] = life
	}
	found := l.read()
	for key, life := range want {
		if ends, ok := found[key]; !ok || ends.Sub(life.ends).Abs() > lifetimeSlack {
			t.Fatalf("the key %s (found: %v) expires at %v, want %+v", key, ok, ends, life)
		}
	}
	must(t, l.lease.Revoke(t.Context()))
	l.c.Eventually(t, "the keys of the lease go", func() error {
		found = l.read()
		for key, life := range want {
			if _, ok := found[key]; ok == life.leased {
				return fmt.Errorf("the key %s (found: %v) has %+v", key, ok, life)
			}
		}
		return nil
	})
	t.Logf("%d keys have kept their lifetimes", len(want))
}

// read returns the expiry time of each key.
func (l *lifetimes) read() map[string]time.Time {
	found, ctx := map[string]time.Time{}, l.t.Context()
	var options []client.ScanOption
	if converted(l.t, l.db) == nil {
		options = append(options, client.WithExpiry())
	}
	for p, err := range l.db.Scan(ctx, client.All(), options...) {
		if err == nil && options == nil {
			p.Expires, _, err = l.db.ExpiresAt(ctx, p.Key)
		}
		if !errors.Is(err, client.ErrNotFound) { // its lease may have ended since the scan
			must(l.t, err)
			found[string(p.Key)] = p.Expires
		}
	}
	return found
}

// converted reports whether the cluster stores all lifetimes with their keys.
func converted(t *testing.T, db *client.Client) error {
	topology, err := db.Admin().Topology(t.Context(), "")
	if err == nil && topology.LifetimesFrom == 0 {
		err = errors.New("the expiry index is still in use")
	}
	return err
}

func awaitConversion(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	db := c.Client(t)
	c.Eventually(t, "the conversion ends", func() error { return converted(t, db) })
}

// TestConversionSurvivesCrashes kills all nodes ever later after the start of a conversion.
func TestConversionSurvivesCrashes(t *testing.T) {
	t.Parallel()
	c := cluster.New(t, 3)
	for _, n := range c.Nodes {
		n.KVD = cluster.BuildReleased(t, previous.commit).KVD
	}
	c.Restart(t)
	c.WaitHealthy(t)
	l := newLifetimes(t, c)
	for range 20 {
		l.add(1000)
	}
	c.KillAll(t)
	c.SetFlags(holdAt(kv.VersionNewest)...)
	logged := func(text string) (count int) {
		for _, n := range c.Nodes {
			count += strings.Count(n.Log(), text)
		}
		return count
	}
	for _, n := range c.Nodes {
		n.KVD = ""
	}
	const begun, ended = "storing the TTLs", "all TTLs are now stored"
	for _, delay := range []time.Duration{0, 200 * time.Millisecond, 500 * time.Millisecond} {
		before := logged(begun)
		c.Restart(t)
		c.Eventually(t, "the conversion begins", func() error {
			if logged(begun) > before || converted(t, l.db) == nil {
				return nil
			}
			return errors.New("no node has logged it")
		})
		time.Sleep(delay)
		c.KillAll(t)
	}
	t.Logf("%d conversions have begun, and %d have ended", logged(begun), logged(ended))
	c.Restart(t)
	c.WaitHealthy(t)
	awaitConversion(t, c)
	l.verify()
	c.Check(t)
}

// asReleased runs use while the cluster's kvcli is that of the previous release.
func asReleased(t *testing.T, c *cluster.Cluster, use func()) {
	current := c.Binaries
	defer func() { c.Binaries = current }()
	c.Binaries.KVCLI = cluster.BuildReleased(t, previous.commit).KVCLI
	use()
}

func wantRefusal(t *testing.T, r cluster.Result) {
	t.Helper()
	if r.Code == 0 || !strings.Contains(r.Stderr+r.Stdout, kv.RetiredIndex().Message) {
		t.Errorf("the old client was not told to upgrade: %v", r)
	}
}

// checkOldClients checks that the previous release's kvcli works at version 13 unless it needs the expiry index.
func checkOldClients(t *testing.T, c *cluster.Cluster) {
	first, err := c.Client(t).Put(t.Context(), []byte("session"), []byte("1"), client.WithTTL(time.Hour))
	must(t, err)
	c.MustCLI(t, "del", "session")
	put, err := c.Client(t).Put(t.Context(), []byte("lasting"), []byte("1"), client.WithTTL(time.Hour))
	must(t, err)
	before, after := fmt.Sprint(uint64(first.Timestamp)), fmt.Sprint(uint64(put.Timestamp))
	asReleased(t, c, func() {
		c.MustCLI(t, "put", "plain", "1")
		c.MustCLI(t, "get", "lasting")
		c.MustCLI(t, "export", "--without-expiry")
		wantRefusal(t, c.CLI(t, "put", "refused", "1", "--ttl", "1h"))
		wantRefusal(t, c.CLI(t, "export"))
		wantRefusal(t, c.CLI(t, "undo", "session", "--after", before, "--until", after, "--yes"))
		wantRefusal(t, c.CLI(t, "backup", filepath.Join(t.TempDir(), "full")))
		wantRefusal(t, c.CLI(t, "backup", "--follow", filepath.Join(t.TempDir(), "log")))
	})
	if p, err := c.Client(t).Get(t.Context(), []byte("refused")); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a refused write has left %+v, %v", p, err)
	}
}

// TestOldClientsOfNewCluster uses certificates, with which an export reads the index in another way.
func TestOldClientsOfNewCluster(t *testing.T) {
	t.Parallel()
	c := cluster.StartSecure(t, 1)
	reachesVersion(t, c, kv.VersionNewest)
	checkOldClients(t, c)
}

// TestOldClientsDelayTheUpgrade checks that each of a writer and a backup process holds the version, and that
// both fail once an admin forces it.
func TestOldClientsDelayTheUpgrade(t *testing.T) {
	t.Parallel()
	const named = "would fail at version 13: 127.0.0.1;"
	c := cluster.Start(t, 1, holdAt(previous.version)...)
	c.MustCLI(t, "put", "new", "1", "--ttl", "1h")
	var writer *cluster.Session
	asReleased(t, c, func() { writer = c.Session(t) })
	c.Eventually(t, "the status names the writer", func() error { // once the node has heard of the new index
		writer.Say(t, "put old 1 --ttl 1h")
		s, err := c.Status(t)
		if err == nil && !strings.Contains(strings.Join(s.Advice, "\n"), named) {
			err = fmt.Errorf("its advice is %q", s.Advice)
		}
		return err
	})

	var follower func() cluster.Result
	asReleased(t, c, func() { follower = c.StartCLI(t, "backup", "--follow", filepath.Join(c.Dir, destination)) })
	awaitRestorable(t, c)
	roll(t, c, c.Binaries.KVD, nil, c.Nodes...)
	time.Sleep(6 * time.Second) // any node with the index waits this long after its start
	keepsVersion(t, c, previous.version)
	statusSays(t, c, kv.RollbackPossible, named, "confirmed that no client of release 0.6.0")

	roll(t, c, c.Binaries.KVD, holdAt(kv.VersionNewest), c.Nodes...)
	wantRefusal(t, follower())
	awaitConversion(t, c)
	writer.Say(t, "put refused 1 --ttl 1h") // its map still has the index
	wantRefusal(t, writer.End(t))
	checkOldClients(t, c)
	if _, expires, err := c.Client(t).ExpiresAt(t.Context(), []byte("old")); !expires {
		t.Errorf("the old client's key has lost its TTL: %v", err)
	}
}
