package console

import (
	"fmt"

	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// reports returns the statuses of the members that have responded and have started.
func (s *survey) reports() (all []*kv.NodeStatus) {
	for _, m := range s.members {
		if status := m.activity.GetStatus(); m.ID != 0 && status.GetInfo().GetId() != 0 {
			all = append(all, wire.NodeStatusOf(status))
		}
	}
	return all
}

// links returns the links of the members that have responded.
func (s *survey) links() linkmap.Map {
	links := linkmap.Map{}
	for _, r := range s.reports() {
		links[r.Info.ID] = r.Peers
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
