package node

import (
	"fmt"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// health tracks the conditions that keep this node from working normally.
type health struct {
	loop       *loop
	logFull    bool
	engineFull bool
	slow       bool // the log accepts no writes
	draining   bool
	faulty     []string // descriptions of the damaged replicas (rule 56)
}

func (h *health) full() bool { return h.logFull || h.engineFull }

// fault records and logs that a replica is damaged and must not run (rule 56).
func (h *health) fault(p kv.PartitionID, err error) {
	s := fmt.Sprintf("partition %d: %v", p, err)
	h.faulty = append(h.faulty, s)
	h.loop.out.Faulty = append(h.loop.out.Faulty, s)
}

// LossyLinks replaces the list of the peers to which this node's packets are lost (L134). The host
// repeats it while it is not empty.
func (n *Node) LossyLinks(now kv.Instant, to []kv.NodeID) {
	n.at(now)
	// Without the reports of its peers, each node of a lossy network would take itself for the only one.
	if n.loop.id.Version() >= kv.VersionSafeDefaults {
		n.loop.groups.LossyLinks(to)
	}
}

// lossAdvice returns advice if this node's links lose packets (L135).
func (l *loop) lossAdvice() (advice kv.Problem, found bool) {
	return kv.Problem{
		Sort: kv.SortAdvice,
		Text: "its links to most other nodes lose packets, so it avoids leading, and the requests that it " +
			"forwards are slow: check its network interface, cable and switch port",
	}, l.groups.Lossy()
}

// reportedDelayMax bounds the delays in a health report, so that sums of them cannot overflow.
const reportedDelayMax = time.Hour

// appendHealth encodes a health report: one byte of flags, four latencies in microseconds, the free
// space if it is known, the node's reach if it is set, and then a byte of flags if packets are lost.
// The pressure is in the top three bits of the first byte.
func appendHealth(b []byte, h *replication.Health) []byte {
	flags := flag(h.Blocked) | flag(h.Resting)<<1 | flag(h.RoomKnown)<<2 | flag(h.Stopping)<<3 | flag(h.Lagging)<<4
	b = append(b, flags|byte(h.Pressure)<<5)
	for _, d := range [...]time.Duration{h.Disk.Median, h.Disk.Pending, h.Disk.Recent, h.Disk.Worst} {
		b = words(b, uint64(min(d, reportedDelayMax)/time.Microsecond))
	}
	if h.RoomKnown {
		b = words(b, uint64(h.Room))
	}
	if h.Reach != (replication.Reach{}) {
		b = words(b, uint64(h.Reach.Steady), uint64(h.Reach.Recent), uint64(h.Reach.Flapping))
		if h.Loss != (replication.Loss{}) {
			b = append(b, flag(h.Loss.Link)|flag(h.Loss.Node)<<1)
		}
	}
	return b
}

func decodeHealth(d *kv.Decoder) *replication.Health {
	flags := d.Byte()
	h := &replication.Health{
		Blocked:   flags&1 != 0,
		Resting:   flags&2 != 0,
		RoomKnown: flags&4 != 0,
		Stopping:  flags&8 != 0,
		Lagging:   flags&16 != 0,
	}
	h.Pressure = int(flags >> 5)
	for _, field := range [...]*time.Duration{&h.Disk.Median, &h.Disk.Pending, &h.Disk.Recent, &h.Disk.Worst} {
		*field = time.Duration(d.Uvarint(uint64(reportedDelayMax/time.Microsecond))) * time.Microsecond
	}
	if h.RoomKnown {
		h.Room = int64(d.Uvarint(unlimitedRoom))
	}
	if d.More() {
		for _, field := range [...]*int{&h.Reach.Steady, &h.Reach.Recent, &h.Reach.Flapping} {
			*field = int(d.Uvarint(replication.ReachMax))
		}
		if h.Reach.Recent == 0 {
			d.Fail("the node does not reach itself")
		}
	}
	if d.More() {
		loss := d.Byte()
		h.Loss = replication.Loss{Link: loss&1 != 0, Node: loss&2 != 0}
		if loss == 0 || loss > 3 {
			d.Fail("the flags for lost packets are invalid")
		}
	}
	return h
}
