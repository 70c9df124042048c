package tenants

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// The node serves while the disk of its audit log is full. It reports the cause, tears no line, and
// resumes without a restart.
func TestAuditDiskFills(t *testing.T) {
	t.Parallel()
	c, dir := cluster.New(t, 1), t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=16k"); errors.Is(err, os.ErrPermission) {
		t.Skipf("a small disk takes the right to mount a tmpfs: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	w, path := world{TB: t, cluster: c}, filepath.Join(dir, "audit")
	t.Cleanup(func() { w.must(syscall.Unmount(dir, syscall.MNT_DETACH)) })
	c.Nodes[0].Flags = []string{"--audit-log", path}
	w.must(os.Symlink(path, c.Nodes[0].Data+".audit")) // for AuditRecords
	c.Restart(t)
	for i := range 4 {
		w.cli("put", fmt.Sprint(i, strings.Repeat("k", 6000)), "v")
	}
	w.eventually("the status reports the full disk", func() error {
		if status := w.cli("status"); !strings.Contains(status, "no space left") {
			return fmt.Errorf("it is %s", status)
		}
		return nil
	})
	w.must(syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_REMOUNT, "size=1m"))
	w.cli("put", "resumed", "v")
	w.awaitRecord("resumed", func(r cluster.AuditRecord) bool { return r.Has("default", "resumed") })
	w.awaitRecord("", func(r cluster.AuditRecord) bool { return r.Op == "dropped" }) // parses every line
}
