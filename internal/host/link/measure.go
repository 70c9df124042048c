package link

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/kv"
)

// measureEvery is the shortest interval at which the kernel is asked about a connection.
const measureEvery = time.Second

// tcpInfo is the kernel's view of a connection. The counters start when it opens, and wrap around.
type tcpInfo struct {
	roundTrip time.Duration // smoothed
	sent      uint32        // segments with data, including retransmissions
	lost      uint32        // retransmissions, less those that the peer has reported as duplicates
}

// since returns the segments that were counted after an earlier reading.
func (i tcpInfo) since(earlier tcpInfo) route.Segments {
	return route.Segments{Sent: int(i.sent - earlier.sent), Lost: int(int32(i.lost - earlier.lost))}
}

// measure passes the lost segments of a direct connection to the route table, if that is due. It then
// returns the connection's round trip. It is called at each pulse.
func (s *session) measure(l *link) (roundTrip time.Duration, ok bool) {
	if time.Since(l.measuredAt) < measureEvery {
		return 0, false
	}
	l.measuredAt = time.Now()
	info, ok := readTCPInfo(l.conn)
	if !ok {
		return 0, false
	}
	segments := info.since(l.measured)
	l.measured = info
	s.peers.routes.use(func(t *route.Table, now kv.Instant) { t.Counted(now, s.peer.id, segments) })
	return info.roundTrip, true
}

// reportLoss logs the links that begin or cease to lose packets, and calls Options.Lossy, until p is
// closed.
func (p *Peers) reportLoss() {
	var was []kv.NodeID
	for cadence.Wait(p.ctx, measureEvery) {
		var lossy []kv.NodeID
		p.routes.use(func(t *route.Table, _ kv.Instant) { lossy = t.Lossy() })
		for _, id := range lossy {
			if !slices.Contains(was, id) {
				p.log.Warn("the link to a node loses packets; check the network between the two", "node", id)
			}
		}
		for _, id := range was {
			if !slices.Contains(lossy, id) {
				p.log.Info("the link to a node no longer loses packets", "node", id)
			}
		}
		if len(lossy)+len(was) > 0 {
			p.lossy(lossy)
		}
		was = lossy
	}
}
