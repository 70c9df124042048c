package openbao

import (
	"context"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// repository is the directory in which package cluster builds kvd.
const repository = "../.."

func open(t *testing.T, c *cluster.Cluster, options ...string) *backend {
	b, err := New(map[string]string{"target": "kvd://" + c.Target() + "/bao?" + strings.Join(options, "&")}, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.(*backend).Close()) })
	return b.(*backend)
}

func start(t *testing.T, nodes int) *cluster.Cluster {
	t.Chdir(repository)
	c := cluster.Start(t, nodes)
	c.MustCLI(t, "keyspace", "create", "bao", "--split-at", dataPrefix+"5")
	c.WaitHealthy(t)
	return c
}

// activate takes the lock, as a server does to become active.
func activate(t *testing.T, b *backend) (*lock, <-chan struct{}) {
	l, err := b.LockWith("core/lock", "server")
	require.NoError(t, err)
	lost, err := l.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, b.RegisterActiveNodeLock(l))
	return l.(*lock), lost
}

// interrupted calls a function with the number of each transaction that begins.
type interrupted struct {
	*backend
	begun  atomic.Int64
	before func(int64)
}

func (b *interrupted) BeginTx(ctx context.Context) (physical.Transaction, error) {
	b.before(b.begun.Add(1))
	return b.backend.BeginTx(ctx)
}

func TestStorageAndLocks(t *testing.T) {
	c := start(t, 3)
	exercise := func(b *backend) {
		physical.ExerciseBackend(t, b)
		physical.ExerciseBackend_ListPrefix(t, b)
		physical.ExerciseHABackend(t, b, open(t, c))
	}
	exercise(open(t, c))
	for _, node := range c.Nodes {
		b := open(t, c)
		node.Kill(t)
		exercise(b)
		node.Restart(t)
		c.WaitHealthy(t)
	}
}

func TestTransactions(t *testing.T) {
	c := start(t, 3)

	// The suite begins 5,000 transactions that only write, and then 2,500 that also read. In each phase,
	// one of its 100 writers kills a node while the others continue.
	var killed []*cluster.Node
	b := &interrupted{backend: open(t, c), before: func(n int64) {
		if n != 1000 && n != 5500 {
			return
		}
		t.Run("kill", func(t *testing.T) {
			for _, node := range killed {
				node.Restart(t)
				c.WaitHealthy(t)
			}
			node := c.BusiestLeader(t)
			node.Kill(t)
			killed = append(killed, node)
		})
	}}
	activate(t, b.backend)
	physical.ExerciseTransactionalBackend(t, b)
	require.Len(t, killed, 2)
}

func TestFencing(t *testing.T) {
	ctx, c, entry := t.Context(), start(t, 1), &physical.Entry{Key: "k"}
	old, next := open(t, c), open(t, c)
	l, lost := activate(t, old)
	held, err := l.IsActivelyHeld(ctx)
	require.True(t, held, err)
	tx, err := old.BeginTx(ctx)
	require.NoError(t, err)
	require.NoError(t, tx.Put(ctx, entry))

	// The old server loses its lease without noticing, as it would during a pause.
	require.NoError(t, next.db.RevokeLease(ctx, l.held.Load().member.Lease().ID()))
	activate(t, next)
	require.ErrorContains(t, old.Put(ctx, entry), physical.ErrFencedWriteFailed)
	require.ErrorContains(t, old.Delete(ctx, "k"), physical.ErrFencedWriteFailed)
	require.NoError(t, old.Put(physical.UnfencedWriteCtx(ctx), entry))
	held, err = l.IsActivelyHeld(ctx)
	require.NoError(t, err)
	require.False(t, held)
	<-lost

	// The new server dies without unlocking, and the old one takes over with the same lock.
	require.NoError(t, next.Close())
	_, err = l.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, old.RegisterActiveNodeLock(l))
	require.NoError(t, old.Put(ctx, entry))
	require.ErrorContains(t, tx.Commit(ctx), physical.ErrFencedWriteFailed)
}

func TestErrors(t *testing.T) {
	ctx, c, entry := t.Context(), start(t, 1), &physical.Entry{Key: "k"}
	b := open(t, c)
	tx, err := b.BeginTx(ctx)
	require.NoError(t, err)
	require.NoError(t, b.Put(ctx, &physical.Entry{Key: "dir/later"}))
	names, err := tx.List(ctx, "dir/")
	require.NoError(t, err)
	require.Empty(t, names)
	require.NoError(t, tx.Put(ctx, entry))
	require.ErrorContains(t, tx.Put(ctx, &physical.Entry{Key: strings.Repeat("k", kv.KeyBytesMax)}), physical.ErrKeyTooLarge)
	require.ErrorContains(t, b.Put(ctx, &physical.Entry{Value: make([]byte, kv.ValueBytesMax+1)}), physical.ErrValueTooLarge)
	require.ErrorIs(t, tx.Commit(ctx), physical.ErrTransactionCommitFailure)
	require.ErrorIs(t, tx.Put(ctx, entry), physical.ErrTransactionAlreadyCommitted)

	tx, err = b.BeginReadOnlyTx(ctx)
	require.NoError(t, err)
	require.ErrorIs(t, tx.Delete(ctx, "k"), physical.ErrTransactionReadOnly)
	require.NoError(t, tx.Commit(ctx))

	// A lost keyspace must not look like an installation that awaits its initialization.
	require.NoError(t, b.db.Admin().DropKeyspace(ctx, "bao"))
	c.MustCLI(t, "keyspace", "create", "bao")
	_, err = b.Get(ctx, "k")
	require.ErrorIs(t, err, client.ErrNoKeyspace)
}

// TestGrants uses only the grants that the manual lists.
func TestGrants(t *testing.T) {
	t.Chdir(repository)
	c := cluster.StartSecure(t, 1)
	c.MustCLI(t, "keyspace", "create", "bao")
	c.MustCLI(t, "user", "add", "app")
	c.MustCLI(t, "user", "grant", "app", "write", "bao")
	c.MustCLI(t, "user", "grant", "app", "write", "_leases", "groups/openbao:bao:")
	c.MustCLI(t, "user", "grant", "app", "write", "_leases", "elections/openbao:bao:")
	certs := "certs=" + url.QueryEscape(c.Certs("app"))
	physical.ExerciseHABackend(t, open(t, c, certs), open(t, c, certs))
	b := open(t, c, certs)
	activate(t, b)
	physical.ExerciseBackend(t, b)
}
