package health

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

func TestAlertForLowDiskSpace(t *testing.T) {
	alertCase(t)
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("a small disk takes the right to mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { check(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	c := cluster.New(t, 1)
	c.Nodes[0].Data = filepath.Join(disk, "data")
	c.Restart(t)
	lacks(t, record(t, c, 2).alerts(t), "KvdDiskLow")
	var space syscall.Statfs_t
	check(t, syscall.Statfs(disk, &space))
	check(t, os.WriteFile(filepath.Join(disk, "other"), make([]byte, int64(space.Bavail)*int64(space.Bsize)-6<<20), 0o600))
	fires(t, c, "KvdDiskLow")
}
