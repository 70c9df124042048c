package slowio

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// hotBank transfers among five accounts without reading them, and tracks the acknowledged balances.
type hotBank struct {
	db       *client.Client
	balances [5]atomic.Int64
	commits  atomic.Int64
}

func account(i int) []byte { return fmt.Append(nil, "account", i) }

// overdraft is low enough that many transfers fail their condition.
const overdraft = 20

func (b *hotBank) transfer(ctx context.Context, rng *rand.Rand) error {
	pair := rng.Perm(len(b.balances))
	_, err := b.db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.AddIf(account(pair[0]), client.AtLeast(1-overdraft), -1)
		tx.Add(account(pair[1]), 1)
		return nil
	})
	if err == nil {
		b.balances[pair[0]].Add(-1)
		b.balances[pair[1]].Add(1)
		b.commits.Add(1)
	} else if errors.Is(err, client.ErrCAS) || errors.Is(err, client.ErrConflict) {
		return nil
	}
	return err
}

// audit reads all balances at one timestamp, and checks their bounds and their sum.
func (b *hotBank) audit(ctx context.Context, db *client.Client) (found [5]int64, err error) {
	sum := int64(0)
	for p, err := range db.Scan(ctx, client.All()) {
		if err != nil {
			return found, err
		}
		n, err := strconv.ParseInt(string(p.Value), 10, 64)
		if err != nil {
			return found, err
		}
		found[p.Key[len(p.Key)-1]-'0'], sum = n, sum+n
	}
	if sum != 0 || slices.Min(found[:]) < -overdraft {
		err = fmt.Errorf("the balances are %v", found)
	}
	return found, err
}

// during runs the workers and an auditor until act returns, and returns the error that stopped each.
func (b *hotBank) during(ctx context.Context, workers int, act func()) []error {
	var running sync.WaitGroup
	var stop atomic.Bool
	defer running.Wait()
	defer stop.Store(true)
	errs := make([]error, workers+1)
	for i := range errs {
		running.Go(func() {
			for rng := rand.New(rand.NewPCG(1, uint64(i))); errs[i] == nil && !stop.Load(); {
				if i == workers {
					_, errs[i] = b.audit(ctx, b.db)
				} else {
					errs[i] = b.transfer(ctx, rng)
				}
			}
		})
	}
	act()
	return errs
}

// TestHotKeys checks that concurrent additions (rules F10 to F16) are applied exactly once, within
// their bounds.
func TestHotKeys(t *testing.T) {
	cluster.NeedStrace(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c := cluster.Start(t, 3)
	b := &hotBank{db: c.Client(t).In("bank")}
	if err := b.db.Admin().CreateKeyspace(ctx, "bank", client.ByRange(account(1), account(2), account(3), account(4))); err != nil {
		t.Fatal(err)
	}
	gather := func(to *cluster.Node) {
		c.Eventually(t, "one node leads all accounts", func() error {
			all, err := b.db.Admin().Partitions(ctx)
			for _, p := range all {
				err = errors.Join(err, b.db.Admin().MoveLeader(ctx, p.Descriptor.Partition, to.ID))
			}
			return err
		})
	}
	proceed := func() {
		for want := b.commits.Load() + 100; b.commits.Load() < want && ctx.Err() == nil; {
			time.Sleep(10 * time.Millisecond)
		}
	}
	step := func(name string, workers int, act func()) {
		gather(c.Nodes[0])
		errs := b.during(ctx, workers, func() {
			proceed()
			act()
			proceed()
		})
		found, err := b.audit(ctx, b.db)
		for i := range found {
			if want := b.balances[i].Load(); found[i] != want || errors.Join(append(errs, err)...) != nil {
				t.Fatalf("%s: account %d holds %d, want %d; errors: %v", name, i, found[i], want, errors.Join(append(errs, err)...))
			}
		}
	}
	step("a backup and a restore", 160, func() {
		dir := t.TempDir()
		c.MustCLI(t, "backup", dir)
		c.MustCLI(t, "restore", dir, "--keyspace", "bank", "--as", "copy")
		if found, err := b.audit(ctx, b.db.In("copy")); err != nil {
			t.Errorf("the copy holds %v: %v", found, err)
		}
	})
	step("leader changes", 32, func() { gather(c.Nodes[1]) })
	step("slow disks", 32, func() {
		for _, n := range c.Nodes {
			defer n.DelaySyncs(t, 20*time.Millisecond)()
		}
		proceed()
	})
	step("a restart", 32, func() {
		c.Nodes[0].Kill(t)
		c.Nodes[0].Restart(t)
	})
	gather(c.Nodes[0])
	for _, err := range b.during(ctx, 160, func() {
		proceed()
		if err := b.db.Admin().DropKeyspace(ctx, "bank"); err != nil {
			t.Error(err)
		}
		c.WaitHealthy(t)
	}) {
		// The outcome of a commit that is in flight is deleted with its partition.
		inFlight := errors.Is(err, client.ErrAmbiguous) && strings.Contains(err.Error(), "has been dropped")
		if err != nil && !errors.Is(err, client.ErrNoKeyspace) && !inFlight {
			t.Fatalf("in a dropped keyspace: %v", err)
		}
	}
}
