package lab

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"syscall"
)

// Lab is a set of simulated hosts and the hub that connects them.
type Lab struct {
	hosts   []*Host
	hub     *exec.Cmd
	orders  io.WriteCloser
	answers io.Reader
}

// opening keeps two local labs from choosing the same subnet before either has its route.
var opening sync.Mutex

// Open creates a lab whose links initially have no delay. The program must have called Main. The
// caller must close the lab.
func Open(o Options) (*Lab, error) {
	if o.Hosts < 1 || o.Hosts > HostsMax {
		return nil, fmt.Errorf("a lab of %d hosts: there must be 1 to %d", o.Hosts, HostsMax)
	}
	opening.Lock()
	defer opening.Unlock()
	routes, err := os.ReadFile("/proc/thread-self/net/route")
	if err != nil {
		return nil, err
	}
	subnet, err := chooseSubnet(string(routes), rand.New(rand.NewPCG(rand.Uint64(), 0)))
	if err != nil {
		return nil, err
	}
	l := &Lab{}
	devices := make([]*os.File, o.Hosts)
	defer func() {
		for _, d := range devices {
			_ = d.Close() // the hub has inherited a copy
		}
	}()
	for i := range o.Hosts {
		create := NewHost
		if o.Local && i == o.Hosts-1 {
			create = localHost
		}
		h, err := create()
		if err != nil {
			l.Close()
			return nil, err
		}
		l.hosts = append(l.hosts, h)
		h.address = addressOf(subnet, i)
		if err := h.Do(func() (err error) {
			devices[i], err = openDevice(h.address)
			return err
		}); err != nil {
			l.Close()
			return nil, explain("creating a TUN device", err)
		}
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
		h.Close()
	}
}
