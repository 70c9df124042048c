package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/bench/lab"
	"github.com/kvd-db/kvd/internal/child"
)

// networkVariable marks the second run of a test program, and names the network created for it.
const networkVariable = "KVD_TEST_OWN_NETWORK"

const threadNetwork = "/proc/thread-self/ns/net"

// inOwnNetwork is set if MainInOwnNetwork has created the network of this process.
var inOwnNetwork bool

// MainInOwnNetwork runs a package's tests on a new host and returns the exit code, so that NewOnHosts
// changes nothing in the machine's network. It starts the test program again, because all of a
// client's threads must be on that host. Without the privilege, it runs the tests here.
func MainInOwnNetwork(m *testing.M) int {
	lab.Main()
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
	if created := os.Getenv(networkVariable); created != "" {
		if own, _ := os.Readlink(threadNetwork); own != created {
			return 0, fmt.Errorf("%s is set, but this process has no network of its own: unset it", networkVariable)
		}
		inOwnNetwork = true
		return m.Run(), nil
	}
	host, err := lab.NewHost()
	if errors.Is(err, lab.ErrNotAllowed) {
		return m.Run(), nil
	} else if err != nil {
		return 0, err
	}
	defer host.Close()
	binaries, err := build() // may download modules, which is impossible in the new network
	if err != nil {
		return 0, err
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	child.EndWithParent(cmd, syscall.SIGKILL)
	err = host.Do(func() error {
		created, err := os.Readlink(threadNetwork)
		if err != nil {
			return err
		}
		cmd.Env = append(os.Environ(), networkVariable+"="+created, BinariesVariable+"="+binaries.Dir)
		return cmd.Run()
	})
	if cmd.ProcessState == nil || !cmd.ProcessState.Exited() {
		return 0, err
	}
	return cmd.ProcessState.ExitCode(), nil
}
