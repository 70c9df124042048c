package router

import (
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// takePart accepts a part of the response to a pending call. The call stays pending until the last
// part, and does not time out while parts arrive. l.mu must be held.
func (l *link) takePart(c *ClientCall, f wire.Frame, now time.Time) (taken, *kv.Error) {
	p, bad := wire.DecodePart(f.Body)
	if bad != nil {
		return taken{}, bad
	}
	if p.Last() {
		delete(l.pending, f.ID)
		return taken{call: c, id: f.ID, part: p}, nil
	}
	if until := now.Add(toleranceMax); until.After(c.at.until) {
		c.at.until = until
	}
	return taken{id: f.ID, part: p}, nil
}

// assemble adds a part to its response and sets the delivery. An error closes the stream. It runs
// without l.mu, because the first part allocates the whole response.
func (l *link) assemble(t *taken) *kv.Error {
	a := l.assembling[t.id]
	if a == nil {
		a = wire.NewAssembly(t.part.Left)
		l.assembling[t.id] = a
	}
	body, bad := a.Add(t.part)
	if bad != nil {
		t.delivery = delivery{how: lost, err: l.undecodable(bad)}
		return t.delivery.err
	}
	if t.part.Last() {
		delete(l.assembling, t.id)
		t.delivery = delivery{how: responded, body: body}
	}
	return nil
}

// dropAbandonedParts frees the partial responses of abandoned calls. It runs with l.mu held for
// every received batch, including the heartbeats that arrive every second.
func (l *link) dropAbandonedParts() {
	for id := range l.assembling {
		if l.pending[id] == nil {
			delete(l.assembling, id)
		}
	}
}
