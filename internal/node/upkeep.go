package node

import (
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

const upkeepInterval = kv.Instant(time.Second)

// upkeep makes this loop's leaders act on their keyspaces' auto-compaction and quota settings.
func (k *garbageCollection) upkeep() {
	x := k.retention
	if k.loop.now < x.upkeepAt || len(x.compactions) == 0 && !x.quotas {
		return
	}
	x.upkeepAt = k.loop.now + upkeepInterval
	for _, g := range k.loop.groups.Groups() {
		r := k.loop.replicas[g.Partition()]
		if !r.leading {
			continue
		}
		if keep, ok := x.compactions[g.Descriptor().Keyspace]; ok {
			if p, ok := r.server.(*revision.Partition); ok {
				k.loop.activate(r)
				p.AutoCompact(keep)
			}
		}
		if x.charges(r) && !r.sizing.charged && r.sizing.pass == nil {
			k.sizes.hurry(r)
		}
	}
}

// charges reports whether r must attribute its entries to keyspaces for quota accounting. This
// applies to leaders of the expiry index while any quota is set.
func (x *retention) charges(r *replica) bool {
	return x.quotas && r.leading && x.expiry != 0 && r.group.Descriptor().Keyspace == x.expiry
}

// measureCharges sums the sizes of the entries in a span of the expiry index, per keyspace of the
// expiring key. It reads all entries, because they are ordered by time and a sample would miss the
// long-lived ones.
func measureCharges(e *mvcc.Engine, span kv.Span) (all []core.Charge, err error) {
	sums := map[kv.KeyspaceID]int64{}
	for len(span.Start) > 0 {
		span.Start, err = chargePage(e, span, sums)
		if err != nil {
			return nil, err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(sums)) {
		all = append(all, core.Charge{Keyspace: id, Bytes: sums[id]})
	}
	return all, nil
}

func chargePage(e *mvcc.Engine, span kv.Span, sums map[kv.KeyspaceID]int64) (resume kv.Key, err error) {
	r, err := e.NewReader()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	rows, resume, _, err := r.Scan(mvcc.ScanArgs{Span: span, Timestamp: mvcc.MaxTimestamp})
	for _, row := range rows {
		x, err := kv.DecodeExpiry(row.Key[kv.KeyspacePrefixBytes:], row.Value, row.Version)
		// Skip malformed entries; the sweeper of expired keys deals with them.
		if err == nil && len(x.Key) >= kv.KeyspacePrefixBytes {
			sums[x.Key.Keyspace()] += int64(len(row.Key) + len(row.Value))
		}
	}
	return resume, err
}

// measureLeases returns the total size of a revisioned keyspace's leases and adds their number of
// rows to m.Examined.
func measureLeases(e *mvcc.Engine, k kv.KeyspaceID, m *mvcc.Measured) (bytes int64, err error) {
	r, err := e.NewReader()
	if err != nil {
		return 0, err
	}
	defer r.Close()
	err = r.Rows(revision.LeaseRows(k), func(key kv.Key, value []byte) error {
		m.Examined++
		bytes += int64(len(key) + len(value))
		return nil
	})
	return bytes, err
}

// appendCharges encodes the per-keyspace sizes of expiry index partitions. It appends nothing if
// the list is empty.
func appendCharges(b []byte, all []core.Charges) []byte {
	if len(all) > 0 {
		b = words(b, uint64(len(all)))
	}
	for _, p := range all {
		b = words(b, uint64(p.Partition), uint64(len(p.Keyspaces)))
		for _, c := range p.Keyspaces {
			b = words(b, uint64(c.Keyspace), uint64(c.Bytes))
		}
	}
	return b
}

func decodeCharges(d *kv.Decoder) (all []core.Charges) {
	const bytesMax = 1 << 48 // limit on a decoded size, so that sums cannot overflow
	for range d.Count(reportEntriesMax, 2) {
		p := core.Charges{Partition: kv.PartitionID(word(d))}
		for range d.Count(reportEntriesMax, 2) {
			p.Keyspaces = append(p.Keyspaces, core.Charge{Keyspace: keyspaceID(d), Bytes: int64(d.Uvarint(bytesMax))})
		}
		all = append(all, p)
	}
	return all
}
