package tenants

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// Each subtest recreates a situation in which the undo of another system has failed.
func TestUndoMishaps(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3)
	w.cli("user", "add", "operator")
	w.cli("user", "grant", "operator", "admin")
	t.Run("two intervals", func(t *testing.T) { intervalsInAnyOrder(w.in(t)) })
	t.Run("dropped keyspace", func(t *testing.T) { keyspaceIsDropped(w.in(t)) })
	t.Run("limited admin", func(t *testing.T) { adminLimitsItself(w.in(t)) })
	t.Run("backup", func(t *testing.T) { undoIsBackedUp(w.in(t)) })
	t.Run("restart", func(t *testing.T) { allNodesRestart(w.in(t)) })
}

// fill writes n keys under a prefix in one commit, or deletes them if value is empty.
func (w world) fill(c *client.Client, prefix string, n int, value string) client.Timestamp {
	w.Helper()
	done, err := c.Update(w.Context(), func(_ context.Context, tx *client.Tx) error {
		for i := range n {
			if key := fmt.Appendf(nil, "%s%05d", prefix, i); value == "" {
				tx.Delete(key)
			} else {
				tx.Put(key, []byte(value))
			}
		}
		return nil
	})
	w.must(err)
	return done.Timestamp
}

// expect checks how many keys under a prefix have each value.
func (w world) expect(c *client.Client, prefix string, want map[string]int) {
	w.Helper()
	got := map[string]int{}
	for p, err := range c.Scan(w.Context(), client.Prefix([]byte(prefix))) {
		w.must(err)
		got[string(p.Value)]++
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.Fatalf("the values under %s are %v, want %v", prefix, got, want)
	}
}

func (w world) expectResult(r cluster.Result, code int, words string) {
	w.Helper()
	if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, words) {
		w.Fatalf("want exit code %d and %q: %v", code, words, r)
	}
}

// undoOf returns the arguments that undo one commit.
func undoOf(keyspace, prefix string, at client.Timestamp, more ...string) []string {
	bound := fmt.Sprint(uint64(at))
	return append([]string{"--keyspace", keyspace, "undo", prefix, "--since", bound, "--until", bound, "--yes"}, more...)
}

// beginSlowUndo runs an undo as a limited user, and returns when its first keys are back.
func (w world) beginSlowUndo(c *client.Client, prefix string, undo []string) (wait func() cluster.Result) {
	w.cli("user", "limit", "operator", "--requests", "8", "--connections", "none")
	wait = w.cluster.StartCLI(w, append([]string{"--certs", w.cluster.Certs("operator")}, undo...)...)
	w.eventually("the undo has begun", func() error {
		if n, err := c.Count(w.Context(), client.Prefix([]byte(prefix))); n < 100 {
			return errors.Join(fmt.Errorf("%d keys exist", n), err)
		}
		return nil
	})
	return wait
}

// After one undo, that of another interval does not bring back values that the first has reverted
// (TiDB 37585).
func intervalsInAnyOrder(w world) {
	w.fill(w.admin, "twice/", 3, "first")
	second, third := w.fill(w.admin, "twice/", 3, "second"), w.fill(w.admin, "twice/", 3, "third")
	w.expectResult(w.cluster.CLI(w, undoOf("shop", "twice/", second, "--all-changes")...), 4, `"skipped":3`)
	w.cli("--keyspace", "shop", "undo", "twice/", "--since", second.String(), "--until", third.String(), "--all-changes", "--yes")
	w.expectResult(w.cluster.CLI(w, undoOf("shop", "twice/", third, "--all-changes")...), 4, `"skipped":3`)
	w.expect(w.admin, "twice/", map[string]int{"first": 3})
}

// The undo of a dropped keyspace fails, and writes nothing to a new one with its name (TiDB 40318).
func keyspaceIsDropped(w world) {
	w.cli("keyspace", "create", "brief")
	c := w.admin.In("brief")
	w.fill(c, "p/", 5000, "old")
	undo := undoOf("brief", "p/", w.fill(c, "p/", 5000, ""))
	wait := w.beginSlowUndo(c, "p/", undo)
	w.cli("keyspace", "drop", "brief", "--yes")
	w.expectResult(w.cluster.CLI(w, undo...), 3, "does not exist")
	w.cli("keyspace", "create", "brief")
	wait() // it may also have finished before the drop
	w.expectResult(w.cluster.CLI(w, undo...), 3, "was dropped")
	w.expect(w.cluster.Client(w).In("brief"), "p/", nil)
}

// An admin that has limited itself can still undo a deletion, and remove the limit.
func adminLimitsItself(w world) {
	self := []string{"--certs", w.cluster.Certs("operator")}
	w.fill(w.admin, "self/", 3, "old")
	undo := undoOf("shop", "self/", w.fill(w.admin, "self/", 3, ""), self...)
	w.cli(append(self, "user", "limit", "operator", "--requests", "3", "--connections", "1")...)
	w.cli(undo...)
	w.expect(w.admin, "self/", map[string]int{"old": 3})
	w.cli(append(self, "user", "limit", "operator", "--bytes", "1")...)
	w.cli(append(self, "put", "debt", strings.Repeat("v", 100))...)
	w.cli(append(self, "user", "limit", "operator", "--bytes", "none")...)
	w.cli(append(self, "put", "debt", "paid")...)
}

// An incremental backup contains the writes of an undo (TiKV 13958), and the newest limits.
func undoIsBackedUp(w world) {
	ctx, full, next := w.Context(), filepath.Join(w.TempDir(), "full"), filepath.Join(w.TempDir(), "next")
	etcd := pb.NewKVClient(w.grpc("admin", w.etcd[0]))
	key := []byte("saved/etcd")
	w.must(errOf(etcd.Put(ctx, &pb.PutRequest{Key: key, Value: []byte("old")})))
	gone, err := etcd.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
	w.must(err)
	w.fill(w.admin, "saved/", 100, "old")
	deletion := w.fill(w.admin, "saved/", 100, "")
	w.addUser("saved")
	w.cli("user", "limit", "saved", "--requests", "5")
	w.cli("backup", full)
	w.cli(undoOf("shop", "saved/", deletion)...)
	w.cli(undoOf("etcd", "saved/", client.Timestamp(gone.Header.Revision))...)
	w.cli("user", "limit", "saved", "--requests", "6")
	w.cli("keyspace", "limit", "etcd", "--requests", "700")
	w.cli("keyspace", "set", "shop", "--protect")
	w.cli("backup", next, "--since", full)

	restored := newWorld(w.TB, 1)
	restored.cli("restore", next, "--revive-users")
	restored.expect(restored.admin, "saved/", map[string]int{"old": 100})
	got, err := pb.NewKVClient(restored.grpc("admin", restored.etcd[0])).Range(ctx, &pb.RangeRequest{Key: key})
	if w.must(err); len(got.Kvs) != 1 {
		w.Errorf("the etcd keyspace has %v", got)
	}
	restored.expectResult(restored.cluster.CLI(w, "user", "list"), 0, `"requests_limit":6`)
	restored.expectResult(restored.cluster.CLI(w, "keyspace", "list"), 0, `"requests_limit":700`)
	restored.expectResult(restored.cluster.CLI(w, "keyspace", "drop", "shop", "--yes"), 2, "protected")
}

// An undo on slow disks outlasts a change of leader and then the restart of all nodes (TiKV 13643), and
// leaves a later write alone.
func allNodesRestart(w world) {
	const keys = 10_000
	cluster.NeedStrace(w)
	w.fill(w.admin, "slow/", keys, "old")
	undo := undoOf("shop", "slow/", w.fill(w.admin, "slow/", keys, ""))
	w.must(errOf(w.admin.Put(w.Context(), fmt.Appendf(nil, "slow/%05d", keys-1), []byte("later"))))
	var shop cluster.Partition
	w.must(json.Unmarshal([]byte(w.cli("partitions", "--keyspace", "shop")), &shop))
	next := w.cluster.Nodes[slices.IndexFunc(w.cluster.Nodes, func(n *cluster.Node) bool { return n.ID != shop.Leader })]
	for _, n := range w.cluster.Nodes {
		n.DelaySyncs(w, 100*time.Millisecond)
	}
	wait := w.beginSlowUndo(w.admin, "slow/", undo)
	w.cluster.MoveLeader(w, fmt.Sprint(shop.ID), next)
	w.cluster.KillAll(w)
	w.cluster.Restart(w)
	w.expectResult(wait(), 4, `"skipped":1,`)
	w.expect(w.admin, "slow/", map[string]int{"old": keys - 1, "later": 1})
	w.awaitRecord(`"op":"start"`, func(r cluster.AuditRecord) bool { return r.Unclean })
}
