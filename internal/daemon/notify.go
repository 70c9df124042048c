package daemon

import (
	"context"
	"os"
	"strings"
	"sync"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"
)

const (
	statusEvery = 500 * time.Millisecond
	// notifyTimeout keeps a service manager that does not read its socket from delaying the exit.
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
// nothing if NOTIFY_SOCKET is not set. It sends only in the background, because a send blocks while
// the manager's socket is full.
type notifier struct {
	enabled bool
	log     hclog.Logger
	warned  sync.Once
	ctx     context.Context
	cancel  context.CancelFunc
	group   sync.WaitGroup
}

// startNotifier returns a notifier that sends the node's status whenever it changes, and pings the
// watchdog while the node is alive. It runs until close is called.
func startNotifier(node health, log hclog.Logger) *notifier {
	n := &notifier{enabled: os.Getenv("NOTIFY_SOCKET") != "", log: log}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	if !n.enabled {
		return n
	}
	sent := ""
	n.repeat(statusEvery, func() bool {
		if s := statusOf(node); s != sent && n.send("STATUS="+s) {
			sent = s
		}
		return true
	})
	timeout, _ := systemd.SdWatchdogEnabled(false) // 0 unless this process has a valid watchdog
	if timeout > 0 {
		n.repeat(timeout/4, func() bool {
			if node.Alive() == nil {
				n.send(systemd.SdNotifyWatchdog)
			}
			return true
		})
	}
	return n
}

// ready reports that the node is serving. It retries in the background until the message is
// delivered, because the service manager would otherwise wait forever.
func (n *notifier) ready() {
	if n.enabled {
		n.repeat(statusEvery, func() bool { return !n.send(systemd.SdNotifyReady) })
	}
}

// stopping reports that a graceful shutdown has begun.
func (n *notifier) stopping() {
	if n.enabled {
		n.group.Go(func() { n.send(systemd.SdNotifyStopping) })
	}
}

func (n *notifier) close() {
	n.cancel()
	sent := make(chan struct{})
	go func() {
		n.group.Wait()
		close(sent)
	}()
	select {
	case <-sent:
	case <-time.After(notifyTimeout):
	}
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

// send sends a message and reports whether it was delivered.
func (n *notifier) send(message string) bool {
	_, err := systemd.SdNotify(false, message)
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
