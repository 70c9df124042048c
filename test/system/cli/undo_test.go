package cli

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const undoKeys = 200_000

// undoPatience replaces the client's default timeout of 10 seconds. The deletion of all keys is
// acknowledged before it is applied, and the next request waits for that (rule S23), which takes
// longer on a busy machine.
const undoPatience = 3 * cluster.Patience

// shop is a keyspace of either kind, with the keys order/000000 and so on.
type shop struct {
	*client.Client
	ks kv.Keyspace
}

func orderKey(i int) string { return fmt.Sprintf("order/%06d", i) }

func (s shop) etcd() bool { return s.ks.Scheme == kv.SchemeRevisioned }

func (s shop) keys(r client.Range) kv.Keys {
	return kv.Keys{Key: s.ks.FullKey(r.Start), End: s.ks.FullKey(r.End)}
}

func (s shop) transact(ctx context.Context, ops ...kv.Operation) (uint64, error) {
	a, err := s.Admin().Router().Revisioned(ctx, s.ks, &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: ops}})
	if err != nil {
		return 0, err
	}
	return uint64(a.Revisioned.Revision), nil
}

// put sets n keys to their names with a suffix, and returns the commit's timestamp or revision.
func (s shop) put(ctx context.Context, first, n int, suffix string, opts ...client.WriteOption) (uint64, error) {
	if s.etcd() {
		var ops []kv.Operation
		for i := first; i < first+n; i++ {
			ops = append(ops, kv.Operation{Put: &kv.RevisionPut{Key: s.ks.FullKey([]byte(orderKey(i))), Value: []byte(orderKey(i) + suffix)}})
		}
		return s.transact(ctx, ops...)
	}
	done, err := s.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for i := first; i < first+n; i++ {
			tx.Put([]byte(orderKey(i)), []byte(orderKey(i)+suffix), opts...)
		}
		return nil
	})
	return uint64(done.Timestamp), err
}

func (s shop) remove(ctx context.Context, i int) (err error) {
	if key := []byte(orderKey(i)); s.etcd() {
		_, err = s.transact(ctx, kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: s.ks.FullKey(key)}}})
	} else {
		_, err = s.Delete(ctx, key)
	}
	return err
}

func (s shop) all() client.Range {
	if s.etcd() { // its ranges need an end
		return client.Prefix([]byte("order/"))
	}
	return client.All()
}

func (s shop) read(t *testing.T, r client.Range) map[string]string {
	ctx, cancel := context.WithTimeout(t.Context(), undoPatience)
	defer cancel()
	all := map[string]string{}
	if !s.etcd() {
		for p, err := range s.Scan(ctx, r) {
			if err != nil {
				t.Fatal(err)
			}
			all[string(p.Key)] = string(p.Value)
		}
		return all
	}
	for keys := s.keys(r); keys.Key != nil; {
		a, err := s.Admin().Router().Revisioned(ctx, s.ks, &kv.RevisionedRequest{Range: &kv.Range{Keys: keys, Uncounted: true}})
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range a.Revisioned.Result.Rows {
			all[string(s.ks.UserKey(r.Key))] = string(r.Value)
		}
		keys.Key = a.Revisioned.Result.Resume
	}
	return all
}

// mustWrite returns the timestamp or revision of an idempotent write. It repeats a write whose outcome
// is unknown, because the client cannot ask for that in an etcd keyspace once the leader has changed.
func mustWrite(t *testing.T, write func(context.Context) (uint64, error)) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), undoPatience)
	defer cancel()
	for {
		at, err := write(ctx)
		if err == nil {
			return at
		}
		if kv.KindOf(err) != kv.Ambiguous || ctx.Err() != nil {
			t.Fatal(err)
		}
		t.Logf("repeating a write: %v", err)
	}
}

// startWriters overwrites scattered keys, each once. While deleting is set, it also deletes some
// afterwards. stop returns the acknowledged value of each key, which is empty after a deletion.
func (s shop) startWriters(t *testing.T, deleting *atomic.Bool) (stop func() *sync.Map) {
	var written sync.Map
	var next atomic.Int64
	var group sync.WaitGroup
	for range 2 {
		group.Go(func() {
			for n := next.Add(1); n < undoKeys; n = next.Add(1) {
				i, remove := int(n*7919%undoKeys), n%3 == 0 && deleting.Load()
				for t.Context().Err() == nil {
					value := orderKey(i) + " new"
					_, err := s.put(t.Context(), i, 1, " new")
					if err == nil && remove {
						value, err = "", s.remove(t.Context(), i)
					}
					if time.Sleep(10 * time.Millisecond); err == nil {
						written.Store(i, value)
						break
					}
				}
			}
		})
	}
	stop = func() *sync.Map {
		next.Store(undoKeys)
		group.Wait()
		return &written
	}
	t.Cleanup(func() { stop() })
	return stop
}

// startUndo returns once kvcli, which works in key order, has restored a key near orderKey(reached).
// It polls only a few keys, because repeated scans of all tombstones would starve the undo.
func (s shop) startUndo(t *testing.T, c *cluster.Cluster, args []string, reached int) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), c.Binaries.KVCLI, append([]string{"--target", c.Target()}, args...)...)
	cmd.Env, cmd.Stdout = cluster.Environment(), t.Output()
	child.EndWithParent(cmd, syscall.SIGKILL)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	few := client.Range{Start: []byte(orderKey(reached)), End: []byte(orderKey(reached + 100))}
	c.Eventually(t, "the undo restores keys", func() error {
		for key, value := range s.read(t, few) {
			if value == key {
				return nil
			}
		}
		return fmt.Errorf("it has not reached %s", orderKey(reached))
	})
	return cmd
}

// leader returns the node that leads the keyspace's first partition, once there is one.
func (s shop) leader(t *testing.T, c *cluster.Cluster) (leader *cluster.Node) {
	c.Eventually(t, "the keyspace has a leader", func() error {
		partitions, err := c.Partitions(t)
		if err != nil {
			return err
		}
		p := partitions[slices.IndexFunc(partitions, func(p cluster.Partition) bool { return p.Keyspace == s.ks.Name })]
		for _, leader = range c.Nodes {
			if leader.ID == p.Leader {
				return nil
			}
		}
		return fmt.Errorf("partition %d has none", p.ID)
	})
	return leader
}

// TestUndoUnderFaults deletes 200,000 keys beside writers. It kills the first undo, and the
// keyspace's leader during the second.
func TestUndoUnderFaults(t *testing.T) {
	testenv.Long(t)
	t.Run("range", func(t *testing.T) { undoUnderFaults(t, client.ByRange([]byte(orderKey(undoKeys*3/4)))) })
	t.Run("etcd", func(t *testing.T) { undoUnderFaults(t, client.Revisioned()) })
}

func undoUnderFaults(t *testing.T, scheme client.Scheme) {
	c := cluster.Start(t, 3)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s := shop{Client: c.Client(t).In("shop")}
	put := func(first, n int, suffix string, opts ...client.WriteOption) uint64 {
		t.Helper()
		return mustWrite(t, func(ctx context.Context) (uint64, error) { return s.put(ctx, first, n, suffix, opts...) })
	}
	must(s.Admin().CreateKeyspace(t.Context(), "shop", scheme))
	c.WaitHealthy(t)
	topology, err := s.Admin().Topology(t.Context(), "shop")
	must(err)
	s.ks = topology.Keyspaces[0]
	for i := 0; i < undoKeys; i += 5000 {
		put(i, 5000, "")
	}
	after := put(0, 5000, "", client.WithTTL(time.Hour))
	var deleting atomic.Bool
	stop := s.startWriters(t, &deleting)
	if s.etcd() {
		mustWrite(t, func(ctx context.Context) (uint64, error) {
			return s.transact(ctx, kv.Operation{Delete: &kv.RevisionDelete{Keys: s.keys(s.all())}})
		})
	} else {
		put(undoKeys, 100, " expired", client.WithTTL(time.Millisecond))
		wait := c.StartCLI(t, "--keyspace", "shop", "--timeout", undoPatience.String(), "del", "--prefix", "order/")
		if r := wait(); r.Code != 0 {
			t.Fatal(r)
		}
	}
	until := put(undoKeys+100, 1, "")
	mustWrite(t, func(ctx context.Context) (uint64, error) { return 0, s.remove(ctx, undoKeys+100) })
	args := []string{"--keyspace", "shop", "undo", "order/", "--after", fmt.Sprint(after), "--until", fmt.Sprint(until), "--yes"}

	// In an etcd keyspace, a deletion that races with a fault can be lost, as docs/operate/undo.md
	// states.
	deleting.Store(!s.etcd())
	first := s.startUndo(t, c, args, undoKeys/20)
	must(first.Process.Kill())
	if _ = first.Wait(); first.ProcessState.Exited() {
		t.Fatal("the undo ended before it was killed")
	}
	second := s.startUndo(t, c, args, undoKeys/4)
	s.leader(t, c).Kill(t)
	t.Logf("%d keys exist after the leader was killed", len(s.read(t, s.all())))
	if err := second.Wait(); second.ProcessState.ExitCode() != 4 {
		t.Fatalf("the undo ended with %v, want the exit code for skipped keys", err)
	}

	written, got := stop(), s.read(t, s.all())
	for i := range undoKeys {
		if want, _ := written.LoadOrStore(i, orderKey(i)); got[orderKey(i)] != want {
			t.Fatalf("%s is %q, want %q", orderKey(i), got[orderKey(i)], want)
		}
		delete(got, orderKey(i))
	}
	if len(got) > 0 {
		t.Errorf("expired or deleted keys have returned: %v", got)
	}
	if !s.etcd() {
		end, _, err := s.ExpiresAt(t.Context(), []byte(orderKey(0)))
		if want := time.UnixMilli(kv.Timestamp(after).UnixMillis()).Add(time.Hour); err != nil || !end.Equal(want) {
			t.Errorf("the first key expires at %v, want %v: %v", end, want, err)
		}
	}
	c.Restart(t)
	c.Check(t)
}
