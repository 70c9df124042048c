package slowio

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var logPrefix = []byte("log/")

// followedLog appends to one prefix, and follows it with a cursor.
type followedLog struct {
	db           *client.Client
	acknowledged sync.Map // the appended keys
	commits      atomic.Int64
	seen         []string // by the cursor
	cursor       atomic.Pointer[[]byte]
}

// append anchors some commits at the append, and others in another partition.
func (l *followedLog) append(ctx context.Context, worker int) error {
	done, err := l.db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		if worker%2 == 0 {
			tx.Put(account(worker), nil)
		}
		tx.Append(logPrefix, []byte("event"))
		return nil
	})
	if err == nil {
		l.acknowledged.Store(string(done.Appended()[0]), nil)
		l.commits.Add(1)
	}
	return err
}

func (l *followedLog) follow(ctx context.Context) error {
	unread := client.Prefix(logPrefix)
	if cursor := l.cursor.Load(); cursor != nil {
		unread.Start = *cursor
	}
	for p, err := range l.db.Scan(ctx, unread) {
		if err != nil {
			return err
		}
		l.seen = append(l.seen, string(p.Key))
		l.cursor.Store(new([]byte(kv.Key(p.Key).Next())))
	}
	return nil
}

// during runs the writers and the reader until act returns, and returns the error that stopped each.
func (l *followedLog) during(ctx context.Context, writers int, act func()) []error {
	var running sync.WaitGroup
	var stop atomic.Bool
	defer running.Wait()
	defer stop.Store(true)
	errs := make([]error, writers+1)
	for i := range errs {
		running.Go(func() {
			for errs[i] == nil && !stop.Load() {
				if i == writers {
					errs[i] = l.follow(ctx)
				} else {
					errs[i] = l.append(ctx, i)
				}
			}
		})
	}
	act()
	return errs
}

// verify checks that the cursor has passed exactly the stored keys, which include all acknowledged ones.
func (l *followedLog) verify(ctx context.Context, t *testing.T, step string) {
	t.Helper()
	fromStart := followedLog{db: l.db}
	if err := errors.Join(l.follow(ctx), fromStart.follow(ctx)); err != nil || !slices.Equal(l.seen, fromStart.seen) {
		t.Fatalf("%s: the cursor has passed %d of %d keys: %v", step, len(l.seen), len(fromStart.seen), err)
	}
	for key := range l.acknowledged.Range {
		if _, found := slices.BinarySearch(l.seen, key.(string)); !found {
			t.Fatalf("%s: the acknowledged key %q is missing", step, key)
		}
	}
}

// TestAppends checks that a cursor misses no append (rules W6 to W11), and that a deletion of the log
// counts each key once.
func TestAppends(t *testing.T) {
	cluster.NeedStrace(t)
	c := cluster.NewBehindProxies(t, 3)
	c.Restart(t)
	c.WaitHealthy(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	c.MustCLI(t, "keyspace", "create", "events", "--split-at", "b")
	l := &followedLog{db: c.Client(t).In("events")}
	proceed := func(commits int64) {
		for want := l.commits.Load() + commits; l.commits.Load() < want && ctx.Err() == nil; {
			time.Sleep(10 * time.Millisecond)
		}
	}
	step := func(name string, writers int, act func()) {
		errs := l.during(ctx, writers, func() {
			proceed(100)
			act()
			proceed(100)
		})
		if err := cmp.Or(errs...); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		l.verify(ctx, t, name)
	}
	// leader returns the node that takes new appends.
	leader := func() (n *cluster.Node) {
		c.Eventually(t, "the log has a leader", func() error {
			p, err := l.db.Admin().Locate(ctx, []byte("log0"))
			i := slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == p.Leader })
			if i < 0 {
				return errors.Join(err, errors.New("no leader"))
			}
			n = c.Nodes[i]
			return nil
		})
		return n
	}
	step("a crowd", 2000, func() { proceed(10_000) })
	step("a split and a merge at the cursor", 16, func() {
		at := *l.cursor.Load()
		for _, reshape := range []func() error{
			func() error { _, err := l.db.Admin().Split(ctx, at); return err },
			func() error { _, err := l.db.Admin().Merge(ctx, at); return err },
		} {
			c.Eventually(t, "the boundary changes", reshape)
			proceed(100)
		}
	})
	step("slow disks", 16, func() {
		for _, n := range c.Nodes {
			defer n.DelaySyncs(t, 50*time.Millisecond)()
		}
		proceed(100)
	})
	step("an isolated leader", 16, func() {
		var ways []cluster.Way
		cutOff := leader().Index
		for _, other := range []int{cluster.Clients, (cutOff + 1) % 3, (cutOff + 2) % 3} {
			ways = append(ways, cluster.Way{From: cutOff, To: other}, cluster.Way{From: other, To: cutOff})
		}
		c.Network.Cut(ways...)
		defer c.Network.Heal(ways...)
		proceed(100)
	})

	c.WaitHealthy(t)
	c.Check(t) // all replicas have all writes
	status, err := c.Status(t)
	if err != nil {
		t.Fatal(err)
	}
	c.KillAll(t)
	survivor := c.Nodes[0]
	if r := cluster.Run(t, nil, c.Binaries.KVD, "recover", "--data", survivor.Data, "--confirm", status.ClusterID); r.Code != 0 {
		t.Fatal(r)
	}
	survivor.Restart(t)
	l.db = c.Client(t).In("events") // a recovered cluster has another ID
	step("a recovery", 16, func() {})

	// The node dies while a batch waits for its disk.
	var killing sync.WaitGroup
	deleted, err := l.db.DeleteInBatches(ctx, client.Prefix(logPrefix), func(deleted int64, _ client.Range) {
		if deleted < 5000 {
			resume := survivor.DelaySyncs(t, time.Second)
			killing.Go(func() {
				time.Sleep(500 * time.Millisecond)
				survivor.Kill(t)
				resume()
				survivor.Launch(t)
			})
		}
	})
	killing.Wait()
	if err != nil || deleted != int64(len(l.seen)) {
		t.Fatalf("deleted %d of %d keys: %v", deleted, len(l.seen), err)
	}
	l.seen = nil
	l.acknowledged.Clear()
	step("an emptied log", 16, func() {})

	for _, err := range l.during(ctx, 16, func() {
		proceed(100)
		if err := l.db.Admin().DropKeyspace(ctx, "events"); err != nil {
			t.Error(err)
		}
	}) {
		// The outcome of a commit that is in flight is deleted with its partition.
		if err != nil && !errors.Is(err, client.ErrNoKeyspace) && !errors.Is(err, client.ErrAmbiguous) {
			t.Errorf("in a dropped keyspace: %v", err)
		}
	}
}
