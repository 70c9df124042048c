package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// asHub is the environment variable that makes the program run as a hub. Its value is the number of
// hosts.
const asHub = "KVD_LAB_HUB"

// The hub's file descriptors. It reads orders from standard input and acknowledges each on standard
// output. The hosts' devices follow standard error.
const (
	ordersFD      = 0
	firstDeviceFD = 3
)

// order is a request to the hub to reconfigure a link.
type order struct {
	From, To int
	Link     Link
}

// hub forwards packets between the hosts' devices. It uses a single thread, because waking another
// thread for each packet would add CPU time and latency.
type hub struct {
	links  *links
	began  time.Time
	polled []unix.PollFd // the devices by host, then the orders
	buffer [1 << 16]byte
}

// readsMax is the most packets that the hub reads from one host before it serves the others.
const readsMax = 64

// Main must be called first in the main function of any program that uses Open. Open re-executes
// the program as the hub, and in that process Main does not return.
func Main() {
	hosts, err := strconv.Atoi(os.Getenv(asHub))
	if err != nil {
		return
	}
	if err := newHub(hosts).run(); err != nil {
		fmt.Fprintln(os.Stderr, "hub of the lab:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func newHub(hosts int) *hub {
	h := &hub{links: newLinks(hosts, rand.New(rand.NewPCG(rand.Uint64(), 0))), began: time.Now()}
	for i := range hosts {
		h.polled = append(h.polled, unix.PollFd{Fd: int32(firstDeviceFD + i), Events: unix.POLLIN})
	}
	h.polled = append(h.polled, unix.PollFd{Fd: ordersFD, Events: unix.POLLIN})
	return h
}

// run forwards packets until standard input is closed, so the hub exits with its parent.
func (h *hub) run() error {
	runtime.LockOSThread()
	// Keep link delays accurate. By default, the kernel may add 50 µs to every wait, and may schedule
	// a busy server first. The hub still works if these calls are not permitted.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, -10)
	hosts := len(h.polled) - 1
	for {
		h.links.deliver(time.Since(h.began), h.write)
		if err := h.wait(); err != nil {
			return err
		}
		for from := range hosts {
			if h.polled[from].Revents != 0 {
				h.read(from)
			}
		}
		if h.polled[hosts].Revents != 0 {
			if goesOn, err := h.obey(); !goesOn {
				return err
			}
		}
	}
}

// wait blocks until a host sends a packet, a queued packet is due, or an order arrives.
func (h *hub) wait() error {
	var timeout *unix.Timespec
	if at, ok := h.links.next(); ok {
		t := unix.NsecToTimespec(int64(max(0, at-time.Since(h.began))))
		timeout = &t
	}
	_, err := unix.Ppoll(h.polled, timeout, nil)
	if errors.Is(err, unix.EINTR) {
		for i := range h.polled {
			h.polled[i].Revents = 0
		}
		return nil
	}
	return err
}

// read queues the packets that a host has sent.
func (h *hub) read(from int) {
	now := time.Since(h.began)
	for range readsMax {
		n, err := unix.Read(int(h.polled[from].Fd), h.buffer[:])
		if err != nil {
			return // no more packets
		}
		if to, ok := receiver(h.buffer[:n]); ok && to < len(h.polled)-1 {
			h.links.send(now, from, to, h.buffer[:n])
		}
	}
}

// write delivers a packet to a host. If the write fails, the packet is lost, as on a real network.
func (h *hub) write(to int, data []byte) {
	_, _ = unix.Write(int(h.polled[to].Fd), data)
}

// obey reads and applies one order. It reports whether the hub should keep running.
func (h *hub) obey() (bool, error) {
	n, err := unix.Read(ordersFD, h.buffer[:]) // at most one order is in flight
	if n <= 0 || err != nil {
		return false, err
	}
	var o order
	if err := json.Unmarshal(h.buffer[:n], &o); err != nil {
		return false, err
	}
	for from := range len(h.polled) - 1 {
		h.read(from) // packets sent before the order use the old settings
	}
	h.links.all[o.From][o.To].Link = o.Link
	_, err = os.Stdout.WriteString("\n")
	return err == nil, err
}
