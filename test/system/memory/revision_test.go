package memory

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/internal/etcd/snapshot"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestRevisionLargerThanTheBudget saves the end of a lease whose keys exceed the budget, in
// which a response counts twice.
func TestRevisionLargerThanTheBudget(t *testing.T) {
	const keys, keyBytes, batch = 7500, 4000, 100
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, port := cluster.New(t, 1, "--memory-limit", limit), cluster.FreeAddresses(t, 1)[0]
	c.Nodes[0].Flags = []string{"--etcd-listen", port}
	c.Restart(t)
	ctx, cancel := context.WithTimeout(t.Context(), 4*cluster.Patience)
	defer cancel()
	conn := dial(t, port)
	lease, err := pb.NewLeaseClient(conn).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3600})
	check(err)
	var filled *pb.TxnResponse
	for first := 0; first < keys; first += batch {
		var tx pb.TxnRequest
		for i := range batch {
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "%06d%*s", first+i, keyBytes-6, ""), Lease: lease.ID}
			tx.Success = append(tx.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		c.Eventually(t, "a batch of puts", func() error {
			filled, err = pb.NewKVClient(conn).Txn(ctx, &tx)
			return err
		})
	}
	_, err = pb.NewKVClient(conn).Compact(ctx, &pb.CompactionRequest{Revision: filled.Header.Revision}) // saves time
	check(err)
	revoked, err := pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: lease.ID})
	check(err)

	t.Run("backup", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backup")
		c.MustCLI(t, "backup", dir)
		c.MustCLI(t, "restore", dir, "--keyspace", "etcd", "--as", "copy") // it also reads the copy back
	})

	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	check(err)
	var saved bytes.Buffer
	for part, err := stream.Recv(); err != io.EOF; part, err = stream.Recv() {
		check(err)
		saved.Write(part.Blob)
	}
	path := filepath.Join(t.TempDir(), "snapshot")
	check(os.WriteFile(path, saved.Bytes(), 0o600))
	file, err := snapshot.Open(path)
	check(err)
	defer file.Close()
	deleted := map[string]bool{}
	for change, err := range file.Changes() {
		check(err)
		if change.Deleted && int64(change.ModRevision) == revoked.Header.Revision {
			deleted[string(change.Key[:6])] = true
		}
	}
	if len(deleted) != keys {
		t.Errorf("the snapshot has %d deletions, want %d", len(deleted), keys)
	}
}
