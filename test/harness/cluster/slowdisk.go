package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/child"
)

// NeedStrace skips the test if strace is missing. In CI the test fails instead.
func NeedStrace(t testing.TB) {
	t.Helper()
	if _, err := exec.LookPath("strace"); err != nil && os.Getenv("CI") == "" {
		t.Skip("install strace to run this test")
	}
}

// DelaySyncs has strace delay the node's syncs until the test ends or stop is called.
func (n *Node) DelaySyncs(t testing.TB, by time.Duration) (stop func()) {
	t.Helper()
	inject := fmt.Sprintf("inject=fdatasync,fsync:delay_enter=%d", by.Microseconds())
	cmd := exec.Command("strace", "-f", "-qq", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e", inject, "-p", strconv.Itoa(n.PID()))
	child.EndWithParent(cmd, syscall.SIGKILL)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	t.Cleanup(stop)
	return stop
}
