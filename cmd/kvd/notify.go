package main

import (
	"context"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	statusEvery = 500 * time.Millisecond
	// notifyTimeout bounds the wait for a service manager that does not read.
	notifyTimeout = time.Second
	// statusBytesMax keeps a message below the 4096 bytes that systemd reads.
	statusBytesMax = 1024
)

// health is what a notifier asks of a host.Host.
type health interface {
	Alive() error
	Ready() error
	Awaited() []string
}

// notifier tells a service manager how the node is, by the protocol of sd_notify(3). Without NOTIFY_SOCKET it does nothing.
type notifier struct {
	socket string // a path, or an abstract name after "@"
	log    hclog.Logger
	warned sync.Once
	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup
}

// startNotifier sends the node's status whenever it changes, and feeds the watchdog while the node is alive, until close.
func startNotifier(node health, log hclog.Logger) *notifier {
	n := &notifier{socket: os.Getenv("NOTIFY_SOCKET"), log: log}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	if n.socket == "" {
		return n
	}
	sent := ""
	n.repeat(statusEvery, func() bool {
		if s := statusOf(node); s != sent && n.send("STATUS="+s) {
			sent = s
		}
		return true
	})
	if timeout := watchdogTimeout(); timeout > 0 {
		n.repeat(timeout/4, func() bool {
			if node.Alive() == nil {
				n.send("WATCHDOG=1")
			}
			return true
		})
	}
	return n
}

// ready says that the node serves. It is tried until it arrives, since the manager would wait for it for ever.
func (n *notifier) ready() {
	if n.socket != "" && !n.send("READY=1") {
		n.repeat(statusEvery, func() bool { return !n.send("READY=1") })
	}
}

// stopping says that the node has begun to stop in order.
func (n *notifier) stopping() {
	if n.socket != "" {
		n.send("STOPPING=1")
	}
}

func (n *notifier) close() {
	n.cancel()
	n.group.Wait()
}

// repeat runs step in a goroutine of its own, with pauses, until it returns false or the notifier is closed.
func (n *notifier) repeat(pause time.Duration, step func() bool) {
	n.group.Go(func() {
		for step() {
			select {
			case <-n.ctx.Done():
				return
			case <-time.After(pause):
			}
		}
	})
}

// send reports whether the message was delivered. It connects each time, because systemd may have made its socket anew.
func (n *notifier) send(message string) bool {
	conn, err := net.Dial("unixgram", n.socket)
	if err == nil {
		defer conn.Close()
		_ = conn.SetWriteDeadline(time.Now().Add(notifyTimeout)) // it fails on a closed connection only
		_, err = conn.Write([]byte(message))
	}
	if err != nil {
		n.warned.Do(func() {
			n.log.Warn("the service manager cannot be notified: unset NOTIFY_SOCKET if there is none", "error", err)
		})
	}
	return err == nil
}

// statusOf is the line for `systemctl status`.
func statusOf(node health) string {
	status := "ready"
	if awaited := node.Awaited(); len(awaited) > 0 {
		status = "waiting for the nodes of --join; no answer from " + strings.Join(awaited, ", ")
	} else if err := node.Ready(); err != nil {
		status = errorMessage(err)
	}
	status = strings.Join(strings.Fields(status), " ") // a line break would begin another message
	return strings.ToValidUTF8(status[:min(len(status), statusBytesMax)], "")
}

// watchdogTimeout is after how long a silence the manager ends this process; 0: never.
func watchdogTimeout() time.Duration {
	if pid := os.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return 0
	}
	timeout, _ := time.ParseDuration(os.Getenv("WATCHDOG_USEC") + "us") // 0 if it is not set
	return timeout
}
