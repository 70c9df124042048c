package host

import (
	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

// checkLinks is a health check that reports this node's relayed links. It omits links that are down,
// because one node cannot tell those from a stopped peer.
func (h *Host) checkLinks() (found []kv.Problem) {
	r := h.running.Load()
	if r == nil {
		return nil
	}
	own := linkmap.Map{h.Info().ID: r.peers.Status()}
	for _, text := range linkmap.Describe(own.Broken()) {
		found = append(found, kv.Problem{Sort: kv.ProblemLinks, Text: text})
	}
	return found
}
