package console

import (
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

// hotKeysListed is the number of rows in the list of hot keys.
const hotKeysListed = 20

type hotKeyRow struct {
	Keyspace  string         `json:"keyspace"`
	Key       string         `json:"key"`
	Partition kv.PartitionID `json:"partition"` // 0 if unknown
	Reads     float64        `json:"reads"`     // per second; likewise Writes
	Writes    float64        `json:"writes"`
}

// hotKeyRows returns the busiest keys of users' keyspaces.
func (s *survey) hotKeyRows(keys keyPrinter) (rows []hotKeyRow) {
	var reports []*kv.NodeStatus
	for _, m := range s.members {
		reports = append(reports, wire.NodeStatusOf(m.activity.GetStatus()))
	}
	for _, x := range kv.HottestKeys(reports...) {
		k := keys.keyspace(x.Key.Keyspace())
		if k.ID == 0 || k.Own() || len(rows) == hotKeysListed {
			continue
		}
		row := hotKeyRow{Keyspace: k.Name, Key: keys.key(x.Key), Reads: x.Reads, Writes: x.Writes}
		if x.Truncated {
			row.Key += "…"
		}
		for _, p := range s.topology.Partitions {
			if p.Descriptor.Keyspace == k.ID && p.Descriptor.Span.Contains(x.Key) {
				row.Partition = p.Descriptor.Partition
			}
		}
		rows = append(rows, row)
	}
	return rows
}
