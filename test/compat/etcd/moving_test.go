package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// one is a new store with one member, and a client that sees all its keys.
func one(t *testing.T, kind store.Kind) (*store.Store, *clientv3.Client) {
	t.Helper()
	s, err := store.Start(t.Context(), store.Options{Kind: kind, Dir: t.TempDir(), Members: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	c, err := store.Open(s.Endpoints()...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return s, c
}

// past is all that a client can learn of a store: every state and change since the compaction, and the leases.
func past(t *testing.T, c *clientv3.Client, compacted, newest int64) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var b strings.Builder
	for r := compacted; r <= newest; r++ {
		a, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(r))
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "at %d: %v\n", r, a.Kvs)
	}
	if _, err := c.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(compacted-1)); err == nil {
		t.Errorf("revision %d can be read", compacted-1)
	}
	changes := c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(compacted))
	for last := int64(0); last < newest; {
		a, ok := <-changes
		if !ok || a.Err() != nil {
			t.Fatalf("the watch has ended: %v", a.Err())
		}
		for _, e := range a.Events {
			fmt.Fprintf(&b, "%v %v\n", e.Type, e.Kv)
			last = e.Kv.ModRevision
		}
	}
	leases, err := c.Leases(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range leases.Leases {
		a, err := c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys())
		if err != nil {
			t.Fatal(err)
		}
		slices.SortFunc(a.Keys, bytes.Compare)
		fmt.Fprintf(&b, "lease %x %d %s\n", a.ID, a.GrantedTTL, a.Keys)
	}
	return b.String()
}

// runTool runs a program and returns what it says.
func runTool(t *testing.T, program func(context.Context) (string, error), args ...string) string {
	t.Helper()
	path, err := program(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), path, args...)
	var talk strings.Builder
	cmd.Stderr = &talk
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, talk.String())
	}
	return string(out)
}

// same compares line by line.
func same(t *testing.T, who, got, want string) {
	t.Helper()
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			t.Errorf("%s has, in line %d:\n%s\nwant:\n%s", who, i, g[i], w[i])
			return
		}
	}
	if len(g) != len(w) {
		t.Errorf("%s has %d lines; want %d", who, len(g), len(w))
	}
}

// fill writes some history, with deletions and a lease, compacts it, and says to where and up to where.
func fill(ctx context.Context, t *testing.T, c *clientv3.Client) (compacted, newest int64) {
	t.Helper()
	do := func(ops ...clientv3.Op) {
		t.Helper()
		a, err := c.Txn(ctx).Then(ops...).Commit()
		if err != nil {
			t.Fatal(err)
		}
		newest = a.Header.Revision
	}
	lease, err := c.Grant(ctx, 3000)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 300 {
		key := fmt.Sprintf("k%d", i*7%30)
		switch i % 10 {
		case 3:
			do(clientv3.OpDelete(key), clientv3.OpPut("leased/"+key, fmt.Sprint(i), clientv3.WithLease(lease.ID)))
		case 7:
			do(clientv3.OpDelete(key, clientv3.WithPrefix()), clientv3.OpPut("leased/k1", fmt.Sprint(i)))
		default:
			do(clientv3.OpPut(key, strings.Repeat("x", i)), clientv3.OpPut("beside", fmt.Sprint(i)))
		}
	}
	compacted = newest - 100
	if _, err := c.Compact(ctx, compacted, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	return compacted, newest
}

// TestMoving: a store moves from etcd to kvd and back by etcd's own tools, with its history, revisions and leases.
func TestMoving(t *testing.T) {
	old, c := one(t, store.Etcd)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	compacted, newest := fill(ctx, t, c)
	want := past(t, c, compacted, newest)

	dir := t.TempDir()
	save := func(s *store.Store, name string) string {
		path := filepath.Join(dir, name)
		runTool(t, store.Etcdctl, "--endpoints", s.Members[0].Address, "snapshot", "save", path)
		return path
	}
	saved := save(old, "etcd.db")
	moved, k := one(t, store.KVD)
	kvcli := func(args ...string) {
		runTool(t, store.Kvcli, append([]string{"--target", moved.Members[0].Peer()}, args...)...)
	}
	kvcli("import", "--etcd-snapshot", saved, "--keyspace", "etcd")
	same(t, "kvd", past(t, k, compacted, newest), want)

	back := save(moved, "kvd.db")
	var status struct{ Revision, TotalKey int64 }
	if err := json.Unmarshal([]byte(runTool(t, store.Etcdutl, "snapshot", "status", back, "-w", "json")), &status); err != nil || status.Revision != newest {
		t.Errorf("etcdutl says %+v, %v; want revision %d", status, err, newest)
	}
	goesOn := k.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(newest))
	if a, err := k.Put(ctx, "new", "here"); err != nil || a.Header.Revision != newest+1 {
		t.Errorf("the first write is %v, %v; want revision %d", a, err, newest+1)
	}
	for last := int64(0); last <= newest; {
		a, ok := <-goesOn
		if !ok || a.Err() != nil {
			t.Fatalf("the watch has ended: %v", a.Err())
		}
		last = a.Events[len(a.Events)-1].Kv.ModRevision
	}

	kvcli("keyspace", "drop", "etcd", "--yes")
	kvcli("import", "--etcd-snapshot", back, "--keyspace", "etcd")
	poll.Until(t, "the node serves the new keyspace", func() bool {
		a, err := k.Get(ctx, "k1")
		return err == nil && a.Header.Revision == newest
	})
	same(t, "kvd after another import", past(t, k, compacted, newest), want)

	if err := old.Restore(t.Context(), back); err != nil {
		t.Fatal(err)
	}
	same(t, "etcd", past(t, c, compacted, newest), want)
}

// TestMovingAfterJump: etcd continues from the jump, though the snapshot has no change there.
func TestMovingAfterJump(t *testing.T) {
	s, k := one(t, store.KVD)
	ctx := t.Context() // no deadline: the tools may have to be built
	_, saved := fill(ctx, t, k)
	dir := t.TempDir()
	backup, snapshot := filepath.Join(dir, "backup"), filepath.Join(dir, "kvd.db")
	runTool(t, store.Kvcli, "--target", s.Members[0].Peer(), "backup", backup)
	s, k = one(t, store.KVD)
	runTool(t, store.Kvcli, "--target", s.Members[0].Peer(), "restore", backup)
	runTool(t, store.Etcdctl, "--endpoints", s.Members[0].Address, "snapshot", "save", snapshot)
	want, err := k.Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}

	s, c := one(t, store.Etcd)
	if err := s.Restore(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	got, err := c.Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	same(t, "etcd", fmt.Sprint(got.Header.Revision, got.Kvs), fmt.Sprint(want.Header.Revision, want.Kvs))
	if _, err := c.Get(ctx, "k1", clientv3.WithRev(saved+1)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read at a skipped revision: %v", err)
	}
}
