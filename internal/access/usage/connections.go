package usage

import (
	"net"
	"sync"

	"github.com/kvd-db/kvd/internal/transport/mux"
	"github.com/kvd-db/kvd/kv"
)

// Connect applies all limits on connections to the one with the given addresses, and counts it as the
// caller's until it closes. It does so once for each caller, so a proxy's connection counts for each of its
// users. A refused connection that no other caller uses is closed soon.
func (c *Caller) Connect(local, remote net.Addr) (refusal *kv.Error) {
	refusal = c.Admit(remote)
	if refusal == nil && c != nil {
		mux.Claim(local, c.String(), func(first bool) (release func()) {
			release, refusal = c.open(first)
			return release
		})
	}
	return refusal
}

// Open is like Connect, for a connection whose handler calls release at its end, once or more.
func (c *Caller) Open(remote net.Addr) (release func(), _ *kv.Error) {
	if err := c.Admit(remote); err != nil || c == nil {
		return func() {}, err
	}
	return c.open(true)
}

// Admit takes only one of the port's slots, which may be a reserved one for an admin.
func (c *Caller) Admit(remote net.Addr) *kv.Error {
	if c != nil && c.admin {
		mux.MarkAdmin(remote)
	}
	if !mux.Admit(remote, false) {
		return kv.Errorf(kv.Unavailable, "%s", mux.TooMany)
	}
	return nil
}

// open counts a connection for the user and, if first is set, for the port.
func (c *Caller) open(first bool) (release func(), _ *kv.Error) {
	m, port := c.meter, subject{}
	if first {
		port = c.port
	}
	if err := c.takeSlot(c.account); err != nil {
		return nil, err
	}
	if err := c.takeSlot(port); err != nil {
		m.table.disconnect(c.account)
		return nil, err
	}
	row := c.count(c.port.keyspace, &kv.ClientUsage{Connections: 1}, m.now())
	return sync.OnceFunc(func() {
		m.table.disconnect(c.account)
		m.table.disconnect(port)
		m.table.add(row, &kv.ClientUsage{Connections: -1}, m.now())
	}), nil
}

func (c *Caller) takeSlot(s subject) *kv.Error {
	var limit int64
	l := c.meter.policy.Load().limiters[s]
	if l != nil && !c.admin && !c.exempt {
		limit = l.limits.Connections
	}
	if c.meter.table.connect(s, limit) {
		return nil
	}
	c.count(c.port.keyspace, &kv.ClientUsage{Limited: 1}, c.meter.now())
	return l.refusal(limit, "connections")
}
