package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

// ProposeGC queues a command that raises the GC threshold to g. It returns false if g is not an
// increase, is above the outcome horizon, or could pass an in-flight timestamp request or a
// transaction that holds locks (rule J2).
func (p *Partition) ProposeGC(g kv.Timestamp) bool {
	l := p.lead
	if l == nil || l.restoring || g <= l.retained.gcProposed || g > l.retained.horizonProposed {
		return false
	}
	if l.timestamps.below(g) || l.distributed.lockedBelow(g) {
		return false
	}
	l.retained.gcProposed = g // validation uses the new threshold before it is applied (rule C3)
	l.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindGC, Timestamp: g}})
	return true
}

// ProposeHorizon queues a command that raises the outcome horizon to h. It returns false if h is
// not an increase or is less than kv.OutcomeHorizon in the past (rule I2).
func (p *Partition) ProposeHorizon(h kv.Timestamp) bool {
	l := p.lead
	if l == nil || h <= l.retained.horizonProposed {
		return false
	}
	if h.UnixMillis()+kv.OutcomeHorizon.Milliseconds() > p.sink.Observed().UnixMillis() {
		return false
	}
	l.retained.horizonProposed = h
	l.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindHorizon, Timestamp: h}})
	return true
}

// ProposeDigest queues a marker that makes each replica compute a digest of its state at the
// marker's log index. It returns false if this node is not the leader.
func (p *Partition) ProposeDigest(id uint64) bool {
	if p.lead == nil {
		return false
	}
	p.lead.proposals.Add(&maintenanceCommand{command.Command{Kind: command.KindDigest, Digest: id}})
	return true
}

// ProposeDescriptor queues a command that replaces the partition's descriptor with d. The command
// takes effect only if the current descriptor still has the generation replaces. It returns false
// if this node is not the leader.
func (p *Partition) ProposeDescriptor(d *kv.Descriptor, replaces kv.Generation) bool {
	if p.lead == nil {
		return false
	}
	c := command.Command{Kind: command.KindDescriptor, Descriptor: d, Generation: replaces}
	p.lead.proposals.Add(&maintenanceCommand{c})
	return true
}

// maintenanceCommand is a command that needs no follow-up after it is proposed.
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
