package upgrade

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/kvd-db/kvd/test/cluster"
)

// A cluster at version 8 cannot record a gap. A restore must jump and compact instead, and say so.
func TestRestoreBeforeVersion9(t *testing.T) {
	t.Parallel()
	c, dir := cluster.New(t, 1), filepath.Join(t.TempDir(), "backup")
	c.Nodes[0].KVD = cluster.BuildReleased(t, second.commit).KVD
	store := pb.NewKVClient(openEtcdPorts(t, c)[0])
	c.Restart(t)
	put := func(value string) int64 {
		t.Helper()
		a, err := store.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: []byte(value)})
		if err != nil {
			t.Fatal(err)
		}
		return a.Header.Revision
	}
	put("old")
	put("saved")
	c.MustCLI(t, "backup", dir)
	lost := put("lost")
	c.Nodes[0].Kill(t)
	c.Nodes[0].Wipe(t)
	c.Restart(t)
	reachesVersion(t, c, second.version)
	if r := c.CLI(t, "restore", dir, "--accept-loss"); r.Code != 0 || !strings.Contains(r.Stderr, "discarding the history") || !strings.Contains(r.Stderr, "tokens may repeat") {
		t.Fatal(r)
	}
	if a, err := store.Range(t.Context(), &pb.RangeRequest{Key: []byte("k")}); err != nil || len(a.Kvs) != 1 || string(a.Kvs[0].Value) != "saved" {
		t.Errorf("%v, %v", a, err)
	}
	if _, err := store.Range(t.Context(), &pb.RangeRequest{Key: []byte("k"), Revision: lost}); !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		t.Errorf("a read at the lost revision: %v", err)
	}
	if next := put("new"); next <= lost {
		t.Errorf("revision %d follows %d", next, lost)
	}
}
