package mux

import (
	"net"
	"sync"
	"time"
)

// adminSlots is the number of connections by which admins may exceed a port's limits. A client opens up
// to four.
const adminSlots = 16

// MarkAdmin lets Admit give a reserved slot to the connection whose RemoteAddr is from. It is for admins
// with a token, whom Options.IsAdmin cannot recognize.
func MarkAdmin(from net.Addr) {
	if a, ok := from.(provisionalAddr); ok {
		a.conn.admin.Store(true)
	}
}

// claims holds the callers that use a connection.
type claims struct {
	mu       sync.Mutex
	release  map[string]func()
	released bool
	closer   *time.Timer // set after a refusal
}

// Claim calls open, unless it has succeeded for the same name on the connection whose LocalAddr is given.
// first says that it has succeeded for no name. open returns a function to call when the connection
// closes, or nil to refuse the name. A connection with only refusals is closed once it has had time to
// receive one. Claim ignores an address that is not from a Listener.
func Claim(local net.Addr, name string, open func(first bool) (release func())) {
	a, ok := local.(localAddr)
	if !ok {
		return
	}
	c := &a.conn.claims
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released || c.release[name] != nil {
		return
	}
	first := len(c.release) == 0
	release := open(first)
	switch {
	case release != nil && first:
		c.release = map[string]func(){name: release}
		if c.closer != nil {
			c.closer.Stop()
		}
	case release != nil:
		c.release[name] = release
	case first && c.closer == nil:
		c.closer = time.AfterFunc(refuseTimeout, a.conn.end)
	}
}

func (c *claims) releaseAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, release := range c.release {
		release()
	}
	c.release = nil
	c.released = true
}
