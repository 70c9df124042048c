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

// reportedDelayMax bounds the delays in a health report, so that sums of them cannot overflow.
const reportedDelayMax = time.Hour

// appendHealth encodes a health report: one byte of flags, four latencies in microseconds, the free
// space if it is known, and the node's reach if it is set. The pressure is in the top three flags.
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
	return h
}
