package kvtest_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
)

var ownerFence = []byte("fence")

// revokeAll ends every lease through another client, so that its holder does not know.
func revokeAll(ctx context.Context, c *client.Client) error {
	leases, err := c.Leases(ctx)
	for _, l := range leases {
		err = errors.Join(err, c.RevokeLease(ctx, l.ID))
	}
	return err
}

func TestFormerOwnerCannotCommit(t *testing.T) { formerOwnerCannotCommit(t) }

func formerOwnerCannotCommit(t testing.TB) {
	nodes, ctx := kvtest.NewCluster(t, 3), t.Context()
	c, other := nodes.Client(), nodes.Client()
	lock, err := c.Group("job").Lock(ctx, time.Hour)
	succeed(t, err)
	write := func(o client.Owner, value string, meanwhile func() error) error {
		_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			tx.Put([]byte("k"), []byte(value))
			return errors.Join(tx.FenceOwner(ctx, ownerFence, o), meanwhile())
		})
		return err
	}
	nothing := func() error { return nil }
	succeed(t, write(lock, "held", nothing))

	// The lock ends after FenceOwner has returned, and no later owner touches the fence.
	if err := write(lock, "lost", func() error { return revokeAll(ctx, other) }); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("a commit after the loss of the lock: %v", err)
	}
	if err := c.TakeFence(ctx, ownerFence, lock); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("TakeFence after the loss of the lock: %v", err)
	}

	member, err := c.Group("job").Join(ctx, client.Member{Name: "a"}, time.Hour)
	succeed(t, err)
	lead, err := c.Group("job").Elect(ctx, member)
	succeed(t, err)
	succeed(t, lead.Check(ctx))
	if err := write(lead, "resigned", func() error { return lead.Resign(ctx) }); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("a commit after resigning: %v", err)
	}
	if p, err := c.Get(ctx, []byte("k")); err != nil || string(p.Value) != "held" {
		t.Errorf("%q, %v", p.Value, err)
	}
}

// Each owner reads a counter once and then overwrites it blindly, while locks are revoked at random
// moments. A commit of a former owner that landed after the next one's read would lose a count.
func TestOwnersDoNotOverlap(t *testing.T) {
	nodes := kvtest.NewCluster(t, 3)
	ctx, admin := t.Context(), nodes.Client()
	succeed(t, admin.Admin().CreateKeyspace(ctx, "data", client.ByRange()))
	_, err := admin.In("data").Put(ctx, []byte("n"), []byte("0"))
	succeed(t, err)
	var commits, owners atomic.Int64
	own := func(c *client.Client) error {
		lock, err := c.Group("job").Lock(ctx, time.Hour)
		if err != nil {
			return err
		}
		defer lock.Unlock(ctx)
		if err := c.TakeFence(ctx, ownerFence, lock); err != nil {
			return err
		}
		owners.Add(1)
		p, err := c.In("data").Get(ctx, []byte("n"))
		for n, _ := strconv.Atoi(string(p.Value)); err == nil; n++ {
			if _, err = c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
				tx.In("data").Put([]byte("n"), []byte(strconv.Itoa(n+1)))
				return tx.FenceOwner(ctx, ownerFence, lock)
			}); err == nil {
				commits.Add(1)
			}
		}
		return err
	}
	var group sync.WaitGroup
	var running atomic.Int64
	for range 3 {
		c := nodes.Client()
		running.Add(1)
		group.Go(func() {
			defer running.Add(-1)
			for owners.Load() < 30 || commits.Load() < 30 {
				if err := own(c); !errors.Is(err, client.ErrLeaseLost) && !errors.Is(err, client.ErrFenced) {
					t.Error(err)
					return
				}
			}
		})
	}
	// The pause grows while nothing commits, or a slow machine would never let an owner get that far.
	const pauseMin = 20 * time.Millisecond
	for pause, seen := pauseMin, int64(0); running.Load() > 0; time.Sleep(pause) {
		if pause = min(2*pause, 5*time.Second); commits.Load() > seen {
			pause, seen = pauseMin, commits.Load()
		}
		if leases, err := admin.Leases(ctx); err == nil && len(leases) > 0 {
			_ = admin.RevokeLease(ctx, leases[0].ID) // the next round tries again
		}
	}
	group.Wait()
	if p, err := admin.In("data").Get(ctx, []byte("n")); err != nil || string(p.Value) != strconv.FormatInt(commits.Load(), 10) {
		t.Errorf("%d commits of %d owners have counted to %q, %v", commits.Load(), owners.Load(), p.Value, err)
	}
}
