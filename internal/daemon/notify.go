package daemon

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
	// notifyTimeout bounds a write to a service manager that does not read its socket.
	notifyTimeout = time.Second
	// statusBytesMax keeps a message below the 4096 bytes that systemd reads.
	statusBytesMax = 1024
)

// health is the part of host.Host that a notifier uses.
type health interface {
	Alive() error
	Ready() error
	Awaited() []string
}

// notifier reports the node's state to a service manager with the sd_notify(3) protocol. It does
// nothing if NOTIFY_SOCKET is not set.
type notifier struct {
	socket string // a path, or an abstract name after "@"
	log    hclog.Logger
	warned sync.Once
	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup
}

// startNotifier returns a notifier that sends the node's status whenever it changes, and pings the
// watchdog while the node is alive. It runs until close is called.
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

// ready reports that the node is serving. It retries in the background until the message is
// delivered, because the service manager would otherwise wait forever.
func (n *notifier) ready() {
	if n.socket != "" && !n.send("READY=1") {
		n.repeat(statusEvery, func() bool { return !n.send("READY=1") })
	}
}

// stopping reports that a graceful shutdown has begun.
func (n *notifier) stopping() {
	if n.socket != "" {
		n.send("STOPPING=1")
	}
}

func (n *notifier) close() {
	n.cancel()
	n.group.Wait()
}

// repeat calls step periodically in a new goroutine, until step returns false or the notifier is
// closed.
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

// send sends a message and reports whether it was delivered. It connects every time, because
// systemd may have recreated its socket.
func (n *notifier) send(message string) bool {
	conn, err := net.Dial("unixgram", n.socket)
	if err == nil {
		defer conn.Close()
		_ = conn.SetWriteDeadline(time.Now().Add(notifyTimeout)) // fails only on a closed connection
		_, err = conn.Write([]byte(message))
	}
	if err != nil {
		n.warned.Do(func() {
			n.log.Warn("cannot notify the service manager; unset NOTIFY_SOCKET if there is none", "error", err)
		})
	}
	return err == nil
}

// statusOf returns the status line that systemctl status displays.
func statusOf(node health) string {
	status := "ready"
	if awaited := node.Awaited(); len(awaited) > 0 {
		status = "waiting for the nodes in --join; no response from " + strings.Join(awaited, ", ")
	} else if err := node.Ready(); err != nil {
		status = errorMessage(err)
	}
	status = strings.Join(strings.Fields(status), " ") // a newline would start another message
	return strings.ToValidUTF8(status[:min(len(status), statusBytesMax)], "")
}

// watchdogTimeout returns how long the service manager waits for a ping before it kills this
// process, or 0 if the watchdog is disabled.
func watchdogTimeout() time.Duration {
	if pid := os.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return 0
	}
	timeout, _ := time.ParseDuration(os.Getenv("WATCHDOG_USEC") + "us") // 0 if it is not set
	return timeout
}
