package cluster

import (
	"errors"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

const threadNetwork = "/proc/thread-self/ns/net"

// newNamespace creates a network namespace with only a loopback device. It returns a function that runs
// another one on a thread in that namespace.
func newNamespace(t testing.TB) (inside func(func())) {
	t.Helper()
	var namespace *os.File
	err := keepNamespace(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		namespace, err = os.Open(threadNetwork)
		return errors.Join(err, RaiseLoopback())
	})
	if errors.Is(err, unix.EPERM) {
		t.Skip("network namespaces need root with CAP_SYS_ADMIN")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = namespace.Close() })
	return func(f func()) {
		if err := keepNamespace(func() error {
			err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
			if err == nil {
				f()
			}
			return err
		}); err != nil {
			panic(err) // the caller may be any goroutine, and relies on the results of f
		}
	}
}

// keepNamespace runs f on one thread, which then returns to its network namespace. The thread must not
// exit instead, because that would kill the processes that it has started.
func keepNamespace(f func() error) (err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := os.Open(threadNetwork)
	if err != nil {
		return err
	}
	defer home.Close()
	back := func() error { return unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) }
	if err := back(); err != nil { // the root of a user namespace could leave, but not return
		return err
	}
	defer func() { err = errors.Join(err, back()) }()
	return f()
}

// RaiseLoopback brings up the loopback device of the calling thread's network namespace.
func RaiseLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}
