package console

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// links returns the links of the members that have responded.
func (s *survey) links() linkmap.Map {
	links := linkmap.Map{}
	for _, m := range s.members {
		if status := m.activity.GetStatus(); m.ID != 0 && status.GetInfo().GetId() != 0 {
			links[m.ID] = wire.NodeStatusOf(status).Peers
		}
	}
	return links
}

// linkNotes returns short notes on each node's broken outgoing links.
func linkNotes(broken []linkmap.Link) map[kv.NodeID][]string {
	type route struct{ from, via kv.NodeID }
	var routes []route
	ends := map[route][]kv.NodeID{}
	for _, l := range broken {
		r := route{l.From, l.Via}
		if ends[r] == nil {
			routes = append(routes, r)
		}
		ends[r] = append(ends[r], l.To)
	}
	notes := map[kv.NodeID][]string{}
	for _, r := range routes {
		note := "no link to " + linkmap.Named(ends[r])
		if r.via != 0 {
			note = fmt.Sprintf("reaches %s through node %d", linkmap.Named(ends[r]), r.via)
		}
		notes[r.from] = append(notes[r.from], note)
	}
	return notes
}
