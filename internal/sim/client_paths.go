package sim

import (
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// send sends a request on the client's own path to a node. If there is none, no response arrives.
func (c *client) send(to kv.NodeID, req *kv.Request, admin *kv.AdminRequest, tell func(answer)) *sentRequest {
	if !c.reaches(to) {
		c.w.hist.counts["requests without a path"]++
		return &sentRequest{w: c.w}
	}
	from := c.region
	if c.inside != nil {
		from = c.w.cfg.geography.regionOf(c.inside.m.id)
	}
	if req != nil && c.w.cfg.geography.declared {
		req.Locality = fmt.Sprintf("region=%c", from)
	}
	return c.w.sendFrom(from, to, req, admin, tell)
}

// reaches reports whether the client can connect to a node. A client inside a node uses that node's
// route. Any other client connects directly, or through a tunnel at a node that it reaches.
func (c *client) reaches(to kv.NodeID) bool {
	w := c.w
	if p := c.inside; p != nil {
		return p.links == nil || p.m.id == to || p.links.connects(to)
	}
	if !slices.Contains(c.cutFrom, to) {
		return true
	}
	return slices.ContainsFunc(w.machines, func(m *machine) bool {
		p := m.alive()
		return p != nil && !p.frozen() && !slices.Contains(c.cutFrom, m.id) && !w.net.blocks(leg{m.id, to})
	})
}
