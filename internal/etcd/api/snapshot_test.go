package api

import (
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/kv"
)

// save saves a snapshot as etcdctl does.
func save(t *testing.T, conn *grpc.ClientConn) *snapshot.File {
	t.Helper()
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var b []byte
	for {
		a, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if b = append(b, a.Blob...); a.Version != snapshot.Version {
			t.Fatalf("the version is %q", a.Version)
		}
	}
	if len(b)%512 != sha256.Size {
		t.Fatalf("it has %d bytes, which etcd's tools take for a file without a checksum", len(b))
	}
	path := filepath.Join(t.TempDir(), "saved")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := snapshot.Open(path)
	if err != nil || !f.Checked {
		t.Fatalf("%v, %+v", err, f)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// replayed is every state that a file has, by revision, from its compaction on.
func replayed(t *testing.T, f *snapshot.File) map[kv.Revision]map[string]kv.KeyValue {
	t.Helper()
	now, states, last := map[string]kv.KeyValue{}, map[kv.Revision]map[string]kv.KeyValue{}, max(f.Compacted, 1)
	for c, err := range f.Changes() {
		if err != nil {
			t.Fatal(err)
		}
		for ; last < c.ModRevision; last++ {
			states[last] = maps.Clone(now)
		}
		x := c.KeyValue
		x.Key, x.Value = kv.MakeKey(9, x.Key), append([]byte{}, x.Value...)
		if now[string(x.Key)] = x; c.Deleted {
			delete(now, string(x.Key))
		}
	}
	states[last] = now
	return states
}

// check compares all that can still be read with what a file has.
func (m *model) check(t *testing.T, f *snapshot.File) {
	t.Helper()
	states := replayed(t, f)
	for r := max(f.Compacted, 1); r <= m.newest(); r++ {
		if !reflect.DeepEqual(states[r], m.states[r]) {
			t.Errorf("at revision %d the file has %v; want %v", r, states[r], m.states[r])
		}
	}
	leases := map[kv.LeaseID]time.Duration{}
	for l, err := range f.Leases() {
		if err != nil {
			t.Fatal(err)
		}
		leases[l.ID] = l.TTL
	}
	if !maps.Equal(leases, m.leases) {
		t.Errorf("the leases are %v; want %v", leases, m.leases)
	}
}

// TestSnapshot: the file has every state since the newest compaction, and the leases, also if a compaction overtakes it.
func TestSnapshot(t *testing.T) {
	m := newModel()
	m.pageRows = 2
	s, conn := serve(t, m)
	s.options.Scratch = t.TempDir()
	c := pb.NewKVClient(conn)
	m.check(t, save(t, conn))
	if _, err := pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 5, TTL: 60}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), &pb.PutRequest{Key: []byte("leased"), Value: []byte("x"), Lease: 5}); err != nil {
		t.Fatal(err)
	}
	for _, k := range []string{"d", "b", "a", "c", "b", "e"} {
		put(t, c, k, "of "+k)
	}
	remove := func(from, to string) {
		t.Helper()
		if _, err := c.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte(from), RangeEnd: []byte(to)}); err != nil {
			t.Fatal(err)
		}
	}
	remove("b", "d")
	m.check(t, save(t, conn))

	for range 2 {
		if _, err := c.Compact(t.Context(), &pb.CompactionRequest{Revision: int64(m.newest())}); err != nil {
			t.Fatal(err)
		}
		f := save(t, conn)
		if m.check(t, f); f.Compacted != m.compacted {
			t.Errorf("the file is compacted to %d; want %d", f.Compacted, m.compacted)
		}
		put(t, c, "b", "again")
		remove("a", "b")
		put(t, c, "f", "new")
		m.check(t, save(t, conn))
	}

	for overtakes := 1; overtakes <= 2; overtakes++ {
		m.overtake = overtakes
		f := save(t, conn)
		if m.check(t, f); overtakes == 2 && f.Compacted != m.newest() {
			t.Errorf("the last attempt has history from %d on, which might go", f.Compacted)
		}
		put(t, c, "g", "more")
		put(t, c, "g", "and more")
	}
	if left, err := os.ReadDir(s.options.Scratch); err != nil || len(left) != 0 {
		t.Errorf("%v are left, %v", left, err)
	}
}

// TestScratchIsCleaned: what a crash has left of a snapshot goes at the next start, and nothing else.
func TestScratchIsCleaned(t *testing.T) {
	s := &Server{options: Options{Keyspace: 9, Scratch: t.TempDir()}}
	for _, name := range []string{"etcd-snapshot-9-1", "etcd-snapshot-90-1", "store"} {
		if err := os.MkdirAll(filepath.Join(s.options.Scratch, name, "db"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	newSnapshots(s)
	left, err := os.ReadDir(s.options.Scratch)
	if err != nil || len(left) != 2 || left[0].Name() != "etcd-snapshot-90-1" || left[1].Name() != "store" {
		t.Errorf("%v are left, %v", left, err)
	}
}
