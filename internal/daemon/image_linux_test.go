//go:build !cgo

package daemon

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestEmptyImage: the program needs nothing but itself and a directory: no C library, no user database, no /proc.
func TestEmptyImage(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root may give a process another root directory")
	}
	image := t.TempDir()
	program, err := os.ReadFile(kvd(t).Path)
	if err == nil {
		err = os.WriteFile(filepath.Join(image, "kvd"), program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	c := smallServer(t, "--data", "/data", "--listen", "127.0.0.1:0")
	c.Path, c.Dir = "/kvd", "/"
	c.SysProcAttr = &syscall.SysProcAttr{Chroot: image}
	s := waitReady(t, c)
	s.topology(t, func(m *kv.Topology) bool { return len(m.Partitions) > 0 && m.Partitions[0].Leader == 1 })
	if code := s.stop(t); code != exitOK {
		t.Errorf("stopped with %d: %s", code, s.said())
	}
}
