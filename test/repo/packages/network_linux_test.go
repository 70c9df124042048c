package packages

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// isolated marks the process that runs a test in its own network.
const isolated = "TEST_IN_OWN_NETWORK"

// inOwnNetwork runs the body of a test in a new process, whose network has nothing but a loopback interface. That also has
// the addresses of 192.0.2.0/24, which kvd takes for public ones.
func inOwnNetwork(t *testing.T, body func(*testing.T)) {
	if os.Getenv(isolated) != "" {
		syscall.Umask(0o022) // other users run what the test lays out
		raiseLoopback(t)
		body(t)
		return
	}
	c := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	c.Env = append(os.Environ(), isolated+"=1")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	out, err := c.CombinedOutput()
	if errors.Is(err, syscall.EPERM) {
		t.Skip("it needs the rights of root, for a network namespace and chroot")
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func raiseLoopback(t *testing.T) {
	t.Helper()
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	check(t, err)
	defer unix.Close(socket)
	up, err := unix.NewIfreq("lo")
	check(t, err)
	up.SetUint16(unix.IFF_UP)
	check(t, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, up))
	alias, err := unix.NewIfreq("lo:pods")
	check(t, err)
	check(t, alias.SetInet4Addr([]byte{192, 0, 2, 1}))
	check(t, unix.IoctlIfreq(socket, unix.SIOCSIFADDR, alias))
}
