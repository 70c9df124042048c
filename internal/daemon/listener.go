package daemon

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/server"
)

// listener serves an additional client protocol on ports of its own. The file that implements a
// listener appends its settings to the settings table, and applying those settings adds the listener
// to the config. No other file refers to it, so kvd builds without that file.
type listener interface {
	// check validates the listener's settings against the complete config.
	check(c *config) error
	// listen binds the ports. It is called before the node starts.
	listen() error
	// open starts serving clients in the background.
	open(n listenerNode)
	// Await blocks until the listener serves requests or ctx is done.
	Await(ctx context.Context)
	// ready returns the listener's part of the node's ready line: " name=value", or "".
	ready() string
	// Watchers returns the number of watchers on the listener, and their keyspace or "".
	Watchers() (keyspace string, n int)
	// Drain waits until the calls in flight have finished or ctx is done.
	Drain(ctx context.Context)
	// Close releases the ports. It is called only after listen has succeeded, possibly more than once.
	Close()
}

// listenerNode holds the parts of a started node that a listener may use.
type listenerNode struct {
	host    *host.Host
	clients *server.Server
	log     hclog.Logger
}

type listeners []listener

func (all listeners) listen() error {
	for i, l := range all {
		if err := l.listen(); err != nil {
			all[:i].close()
			return err
		}
	}
	return nil
}

func (all listeners) open(n listenerNode) {
	for _, l := range all {
		l.open(n)
	}
}

func (all listeners) await(ctx context.Context) {
	for _, l := range all {
		l.Await(ctx)
	}
}

func (all listeners) ready() (s string) {
	for _, l := range all {
		s += l.ready()
	}
	return s
}

func (all listeners) close() {
	for _, l := range all {
		l.Close()
	}
}
