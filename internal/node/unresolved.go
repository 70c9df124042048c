package node

import (
	"math"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// seal tells the leader of a dropped keyspace's partition to reject new work, and responds to the
// core once that is durable, or once the partition's transactions have finished too.
func (k *coreOrders) seal(from kv.NodeID, o *core.SealOrder) {
	switch r := k.loop.replicas[o.Partition]; {
	case r == nil || r.timestamped == nil:
	case r.timestamped.Seal(o.Generation):
		k.loop.send(from, Message{Transactions: &core.TransactionReport{Drained: o.Partition}})
	case r.timestamped.Sealed():
		k.loop.send(from, Message{OrderDone: &core.OrderDone{Partition: o.Partition, Dropped: true}})
	}
}

// settle tells a partition's leader which of the keyspaces that its transactions wait for have been
// dropped.
func (k *coreOrders) settle(s *kv.Settlement) {
	if r := k.loop.replicas[s.Partition]; r != nil && r.timestamped != nil {
		r.timestamped.Settle(s)
	}
}

// reportUnresolved reports long-unresolved transactions to the core's leader. It checks only the
// active replicas, because a leader with such transactions is always active.
func (p *coreReports) reportUnresolved(to kv.NodeID) {
	if p.loop.now < p.unresolvedAt+reportInterval {
		return
	}
	p.unresolvedAt = p.loop.now
	var all []kv.Unresolved
	for _, r := range p.loop.active {
		if r.timestamped == nil {
			continue
		}
		switch u := r.timestamped.Unresolved(); {
		case len(u.Lost) > 0:
			// Lost writes, whose outcome was deleted with a dropped keyspace, may have large
			// values, so each page of them is sent as a separate message.
			p.loop.send(to, Message{Transactions: &core.TransactionReport{Unresolved: []kv.Unresolved{u}}})
		case u.Count > 0:
			all = append(all, u)
		}
	}
	if len(all) > 0 {
		p.loop.send(to, Message{Transactions: &core.TransactionReport{Unresolved: all}})
	}
}

func appendTransactionReport(b []byte, r *core.TransactionReport) []byte {
	b = words(b, uint64(r.Drained), uint64(len(r.Unresolved)))
	for _, u := range r.Unresolved {
		b = words(b, uint64(u.Partition), uint64(u.Count), uint64(u.Age))
		b = kv.AppendLostWrites(kv.AppendKeyspaceIDs(b, u.Keyspaces), u.Lost)
	}
	return b
}

func decodeTransactionReport(d *kv.Decoder) *core.TransactionReport {
	r := &core.TransactionReport{Drained: kv.PartitionID(word(d))}
	for range d.Count(reportEntriesMax, 5) {
		r.Unresolved = append(r.Unresolved, kv.Unresolved{
			Partition: kv.PartitionID(word(d)),
			Count:     int(d.Uvarint(math.MaxInt32)),
			Age:       time.Duration(d.Uvarint(math.MaxInt64)),
			Keyspaces: d.KeyspaceIDs(),
			Lost:      d.LostWrites(),
		})
	}
	return r
}

func appendSettlement(b []byte, s *kv.Settlement) []byte {
	b = kv.AppendKeyspaceIDs(words(b, uint64(s.Partition)), s.Drained)
	return kv.AppendLostWrites(kv.AppendKeyspaceIDs(b, s.Undrained), s.Saved)
}

func decodeSettlement(d *kv.Decoder) *kv.Settlement {
	return &kv.Settlement{
		Partition: kv.PartitionID(word(d)),
		Drained:   d.KeyspaceIDs(),
		Undrained: d.KeyspaceIDs(),
		Saved:     d.LostWrites(),
	}
}
