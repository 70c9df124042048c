package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
)

// outerVariable marks the second run of a test program, and names the network of the first.
const outerVariable = "KVD_TEST_OUTER_NETWORK"

// MainInOwnNetwork runs a package's tests in a new network namespace and returns the exit code, so
// that NewOnHosts changes nothing in the machine's network. It starts the test program again, because
// all of a client's threads must be in that namespace. Without the privilege, it runs the tests here.
func MainInOwnNetwork(m *testing.M) int {
	flag.Parse()
	if testing.Short() {
		return m.Run()
	}
	code, err := runInOwnNetwork(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return code
}

func runInOwnNetwork(m *testing.M) (code int, err error) {
	own, err := os.Readlink(threadNetwork)
	if err != nil {
		return 0, err
	}
	if outer := os.Getenv(outerVariable); outer != "" {
		if parents, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", os.Getppid())); outer != parents || outer == own {
			return 0, fmt.Errorf("%s is set, but this process has no network of its own: unset it", outerVariable)
		}
		hub, err = os.Open(threadNetwork)
		if err = errors.Join(err, RaiseLoopback()); err != nil {
			return 0, err
		}
		return m.Run(), nil
	}
	binaries, err := build() // may download modules, which is impossible in the new network
	if err != nil {
		return 0, err
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), outerVariable+"="+own, BinariesVariable+"="+binaries.Dir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	child.EndWithParent(cmd, syscall.SIGKILL)
	runtime.LockOSThread() // the end of this thread would kill the child
	defer runtime.UnlockOSThread()
	switch err := cmd.Run(); {
	case errors.Is(err, syscall.EPERM):
		return m.Run(), nil
	case cmd.ProcessState == nil || !cmd.ProcessState.Exited():
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}
