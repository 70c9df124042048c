package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// ProposeGC queues the command that raises the GC threshold to g.
// It reports false if g would be no progress, lies above the outcome horizon, or may still be reached by a commit
// that draws (rule J2).
func (p *Partition) ProposeGC(g kv.Timestamp) bool {
	l := p.lead
	if l == nil || l.restoring || g <= l.retained.gcProposed || g > l.retained.horizonProposed || l.timestamps.below(g) || l.distributed.lockedBelow(g) {
		return false
	}
	l.retained.gcProposed = g // counts at once (rule C3)
	l.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindGC, Timestamp: g}})
	return true
}

// ProposeHorizon queues the command that raises the outcome horizon
// to h. It reports false if h would be no progress or is not OutcomeHorizon in the past (rule I2).
func (p *Partition) ProposeHorizon(h kv.Timestamp) bool {
	l := p.lead
	if l == nil || h <= l.retained.horizonProposed || h.UnixMillis()+kv.OutcomeHorizon.Milliseconds() > p.sink.Heard().UnixMillis() {
		return false
	}
	l.retained.horizonProposed = h
	l.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindHorizon, Timestamp: h}})
	return true
}

// ProposeDigest queues a marker: each replica is asked for the digest of its state at the
// marker's index. It reports false if this node does not lead.
func (p *Partition) ProposeDigest(id uint64) bool {
	if p.lead == nil {
		return false
	}
	p.lead.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindDigest, Digest: id}})
	return true
}

// ProposeDescriptor queues a new descriptor in place of the one of a generation; it is applied
// only if that is still in force. It reports false if this node does not lead.
func (p *Partition) ProposeDescriptor(d *kv.Descriptor, replaces kv.Generation) bool {
	if p.lead == nil {
		return false
	}
	p.lead.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindDescriptor, Descriptor: d, Generation: replaces}})
	return true
}

// mark is a command that concerns nobody once it is proposed.
type maintenanceCommand struct{ command.Command }

func (m *maintenanceCommand) EncodedLen() int {
	switch m.Kind {
	case command.KindGC, command.KindHorizon, command.KindDigest:
		return command.TimestampBytes
	}
	return len(m.Append(nil))
}

func (m *maintenanceCommand) Append(dst []byte) []byte { return command.Append(dst, &m.Command) }

func (m *maintenanceCommand) Taken() {}

func (m *maintenanceCommand) Committed() bool { return true }

func (m *maintenanceCommand) Applied() {}
