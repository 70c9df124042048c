package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Lab is a set of simulated hosts and the hub that connects them.
type Lab struct {
	hosts   []*Host
	hub     *exec.Cmd
	orders  io.WriteCloser
	answers io.Reader
}

// Host is a network namespace with one address.
type Host struct {
	address   netip.Addr
	namespace int // file descriptor
}

// Open creates a lab with the given number of hosts, whose links initially have no delay. The
// program must have called Main. The caller must close the lab.
func Open(hosts int) (*Lab, error) {
	if hosts < 1 || hosts > HostsMax {
		return nil, fmt.Errorf("a lab of %d hosts: there must be 1 to %d", hosts, HostsMax)
	}
	routes, err := os.ReadFile("/proc/net/route")
	if err != nil {
		return nil, err
	}
	subnet, err := chooseSubnet(string(routes), rand.New(rand.NewPCG(rand.Uint64(), 0)))
	if err != nil {
		return nil, err
	}
	l := &Lab{}
	var devices []*os.File
	defer func() {
		for _, d := range devices {
			_ = d.Close() // the hub has inherited a copy
		}
	}()
	for i := range hosts {
		h, device, err := newHost(addressOf(subnet, i))
		if err != nil {
			l.Close()
			return nil, err
		}
		l.hosts = append(l.hosts, h)
		devices = append(devices, device)
	}
	if err := l.startHub(devices); err != nil {
		l.Close()
		return nil, fmt.Errorf("starting the hub: %w", err)
	}
	return l, nil
}

func (l *Lab) startHub(devices []*os.File) error {
	cmd := exec.Command("/proc/self/exe")
	cmd.Args[0] = "lab-hub" // the name in process listings
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", asHub, len(devices)))
	cmd.ExtraFiles = devices
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not stop the hub before the servers
	orders, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	answers, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	l.hub = cmd
	l.orders = orders
	l.answers = answers
	return nil
}

// Hosts returns all hosts, by index.
func (l *Lab) Hosts() []*Host { return l.hosts }

// HubPID returns the PID of the process that forwards the packets.
func (l *Lab) HubPID() int { return l.hub.Process.Pid }

// Set configures the one-way link from one host to another. The change applies to packets sent
// after Set returns. Set is not safe for concurrent use.
func (l *Lab) Set(from, to int, link Link) error {
	text, err := json.Marshal(order{From: from, To: to, Link: link})
	if err != nil {
		return err
	}
	if _, err := l.orders.Write(text); err != nil {
		return fmt.Errorf("the hub has ended: %w", err)
	}
	if _, err := io.ReadFull(l.answers, make([]byte, 1)); err != nil {
		return fmt.Errorf("the hub has ended: %w", err)
	}
	return nil
}

// Close stops the hub, which cuts all links. Each host disappears once its last process exits.
func (l *Lab) Close() {
	if l.hub != nil {
		_ = l.orders.Close()
		_ = l.hub.Wait()
	}
	for _, h := range l.hosts {
		_ = unix.Close(h.namespace)
	}
}

// Address returns the IP address at which other hosts reach h.
func (h *Host) Address() string { return h.address.String() }

// Do calls f on a thread in the host's namespace, so sockets that f creates and programs that it
// starts belong to the host. f must not delegate that work to other goroutines.
func (h *Host) Do(f func() error) error {
	runtime.LockOSThread()
	before, err := ownNamespace()
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer unix.Close(before)
	if err := unix.Setns(h.namespace, unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("entering host %s: %w", h.address, err)
	}
	err = f()
	if back := unix.Setns(before, unix.CLONE_NEWNET); back != nil {
		// The thread stays locked, so it is not reused.
		return errors.Join(err, fmt.Errorf("leaving host %s: %w", h.address, back))
	}
	runtime.UnlockOSThread()
	return err
}

// Enter permanently moves all threads of this program into the host. Open sockets stay in their
// original namespace.
func (h *Host) Enter() error {
	_, _, err := syscall.AllThreadsSyscall(unix.SYS_SETNS, uintptr(h.namespace), unix.CLONE_NEWNET, 0)
	switch {
	case err == syscall.ENOTSUP:
		return errors.New("a program with C code cannot enter a host of a lab: build it with CGO_ENABLED=0")
	case err != 0:
		return fmt.Errorf("entering host %s: %w", h.address, err)
	}
	return nil
}

func ownNamespace() (int, error) {
	return unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
}
