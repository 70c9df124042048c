package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// threadNetwork is the network namespace of the calling thread.
const threadNetwork = "/proc/thread-self/ns/net"

// Host is a network namespace. In a Lab, it has one address besides loopback.
type Host struct {
	address   netip.Addr
	namespace *os.File
}

// NewHost creates a host that is connected to no other. The caller must close it.
func NewHost() (h *Host, err error) {
	err = keepNamespace(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err = configure("lo", bringUp); err == nil {
			h, err = localHost()
		}
		return err
	})
	if err != nil {
		return nil, explain("creating a network namespace", err)
	}
	return h, nil
}

// localHost returns the host in which the calling thread runs.
func localHost() (*Host, error) {
	namespace, err := os.Open(threadNetwork)
	return &Host{namespace: namespace}, err
}

// explain adds the failed step to err, and ErrNotAllowed if a privilege or a device is missing.
func explain(step string, err error) error {
	if errors.Is(err, os.ErrPermission) || errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("%w (%s: %w)", ErrNotAllowed, step, err)
	}
	return fmt.Errorf("%s: %w", step, err)
}

// Close releases the host, which disappears once its last process exits.
func (h *Host) Close() { _ = h.namespace.Close() }

// Address returns the IP address at which other hosts reach h.
func (h *Host) Address() string { return h.address.String() }

// Do calls f on a thread in the host's namespace, so sockets that f creates and programs that it
// starts belong to the host. f must not delegate that work to other goroutines.
func (h *Host) Do(f func() error) error {
	return keepNamespace(func() error {
		if err := h.enterThread(); err != nil {
			return fmt.Errorf("entering a host: %w", err)
		}
		return f()
	})
}

func (h *Host) enterThread() error { return unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET) }

// keepNamespace runs f on one thread, which then returns to its namespace. The thread must not exit
// instead, because that would kill the processes that it has started with a parent-death signal.
func keepNamespace(f func() error) (err error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, err := localHost()
	if err != nil {
		return err
	}
	defer home.Close()
	if err := home.enterThread(); err != nil { // the root of a user namespace could leave, but not return
		return err
	}
	defer func() {
		if back := home.enterThread(); back != nil {
			runtime.LockOSThread() // no other goroutine may run in the wrong namespace
			err = errors.Join(err, fmt.Errorf("leaving a host: %w", back))
		}
	}()
	return f()
}

// Enter permanently moves all threads of this program into the host. Open sockets stay in their
// original namespace.
func (h *Host) Enter() error {
	_, _, err := syscall.AllThreadsSyscall(unix.SYS_SETNS, h.namespace.Fd(), unix.CLONE_NEWNET, 0)
	switch {
	case err == syscall.ENOTSUP:
		return errors.New("a program with C code cannot enter a host of a lab: build it with CGO_ENABLED=0")
	case err != 0:
		return fmt.Errorf("entering host %s: %w", h.address, err)
	}
	return nil
}
