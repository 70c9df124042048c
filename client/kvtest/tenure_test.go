package kvtest_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// briefTTL is short enough to wait for, and long enough for renewals on a loaded machine.
const briefTTL = 6 * time.Second

func causeOf(t *testing.T, held context.Context) error {
	t.Helper()
	select {
	case <-held.Done():
	case <-time.After(time.Minute):
	}
	return context.Cause(held)
}

func TestReleaseReportsLoss(t *testing.T) {
	t.Parallel()
	nodes, ctx := kvtest.NewCluster(t, 3), t.Context()
	g, other := nodes.Client().Group("job"), nodes.Client()
	for _, want := range []error{nil, client.ErrLeaseLost} {
		lock, err := g.Lock(ctx, time.Hour)
		succeed(t, err)
		member, err := g.Join(ctx, client.Member{Name: "a"}, time.Hour)
		succeed(t, err)
		lead, err := g.Elect(ctx, member)
		succeed(t, err)
		if want != nil {
			succeed(t, revokeAll(ctx, other))
		}
		wantError(t, "Unlock", lock.Unlock(ctx), want)
		wantError(t, "Resign", lead.Resign(ctx), want)

		// A repeated release has the same result, and leaves the next holder alone.
		next, err := g.TryLock(ctx, time.Hour)
		succeed(t, err)
		wantError(t, "a second Unlock", lock.Unlock(ctx), want)
		wantError(t, "a second Resign", lead.Resign(ctx), want)
		succeed(t, next.Unlock(ctx))
	}

	// A release through the HTTP API deletes the key and leaves the lease.
	lock, err := g.Lock(ctx, briefTTL)
	succeed(t, err)
	api := client.Internal.Delegate(other.Admin().Router())
	succeed(t, api.Release(ctx, kv.Contender{Group: "job", Lease: lock.Lease().ID()}, 0))
	wantError(t, "a lock that another process released", causeOf(t, lock.Context()), client.ErrLeaseLost)
}

func TestRevokedGrantEndsOnlyItsLeases(t *testing.T) {
	t.Parallel()
	nodes, ctx := kvtest.NewSecureCluster(t, 1), t.Context()
	admin, all := nodes.Client(), client.Grant{Verb: client.VerbWrite, Keyspace: kv.KeyspaceLeases}
	locks := client.Grant{Verb: client.VerbWrite, Keyspace: kv.KeyspaceLeases, Prefix: []byte("locks/")}
	succeed(t, admin.Admin().AddUser(ctx, "app"))
	succeed(t, admin.Admin().Grant(ctx, "app", client.Grant{Verb: client.VerbWrite, Keyspace: "default"}))
	succeed(t, admin.Admin().Grant(ctx, "app", locks))
	c := nodes.Client(client.WithCerts(nodes.Certs("app")))
	own, err := c.GrantLease(ctx, briefTTL)
	succeed(t, err)
	lock, err := c.Group("job").Lock(ctx, briefTTL)
	succeed(t, err)
	succeed(t, admin.Admin().Grant(ctx, "app", all))
	foreign, err := c.GrantLease(ctx, briefTTL) // with this grant, a lease has no owner
	succeed(t, err)
	succeed(t, admin.Admin().Revoke(ctx, "app", all))
	succeed(t, admin.Admin().Revoke(ctx, "app", locks))
	wantError(t, "the lease", causeOf(t, foreign.Context()), client.ErrDenied)
	wantError(t, "the lock", causeOf(t, lock.Context()), client.ErrDenied)
	wantError(t, "Unlock", lock.Unlock(ctx), client.ErrLeaseLost)
	succeed(t, own.Context().Err())
}

func TestTokenFileIsRotated(t *testing.T) {
	t.Parallel()
	nodes, ctx := kvtest.NewSecureCluster(t, 3), t.Context()
	admin, file := nodes.Client().Admin(), filepath.Join(t.TempDir(), "token")
	succeed(t, admin.AddUser(ctx, "app"))
	succeed(t, admin.Grant(ctx, "app", client.Grant{Verb: client.VerbWrite, Keyspace: "default"}))
	issue := func() (id string) {
		token, err := admin.NewToken(ctx, "app")
		succeed(t, err)
		succeed(t, os.WriteFile(file, []byte(" "+token+"\r\n"), 0o600))
		return kv.HashToken(token).ID()
	}
	id := issue()
	c := nodes.Client(client.WithTokenFile("", file))
	events, why := client.WatchChan(ctx, c, client.All())
	<-events
	for want := range int64(3) {
		old := id
		id = issue()
		succeed(t, admin.RevokeToken(ctx, "app", old))
		if n, _, err := c.Add(ctx, []byte("n"), 1); n != want+1 {
			t.Fatalf("addition %d: %d, %v", want+1, n, err)
		}
		for e := <-events; e.Kind != client.Put; e = <-events {
			if e.Kind == 0 {
				t.Fatalf("the watch has ended: %v", why())
			}
		}
	}
	succeed(t, os.Remove(file))
	succeed(t, errorOf(c.KeyspaceID(ctx)))
	succeed(t, admin.RevokeToken(ctx, "app", id))
	wantError(t, "a revoked token", errorOf(c.Get(ctx, []byte("n"))), client.ErrDenied)
	for i := range 3 {
		nodes.Kill(i)
		nodes.Restart(i)
	}
	patient, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	wantError(t, "a revoked token on new connections", errorOf(c.Get(patient, []byte("n"))), client.ErrDenied)
}
