package backup

import (
	"context"
	"encoding/binary"
	"iter"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The expiry index holds the entries of all keyspaces, in the order of time. A backup of one small
// keyspace therefore asks for the lifetime of each of its keys, instead of reading the index.

const (
	// indexBytesPerLookup is about how much of the index a scan reads in the time of one lookup.
	indexBytesPerLookup = 16 << 10
	// lookupsMax bounds the one file that holds the entries, and the lookups to a few seconds.
	lookupsMax = 1024
	// probeTimeout limits a trial lookup. That fails if the cluster does not retain the index so
	// far back. It is slow if the node must scan the index, as it does before it has locators.
	probeTimeout = time.Second
)

// prefersLookups reports whether the cluster can look up the lifetimes of the keys of a one-keyspace backup,
// and does so faster than the index is read.
func (t *taker) prefersLookups(ctx context.Context, m *manifest) bool {
	k := m.Keyspaces[0]
	if k.History != nil { // its keys have no entries
		return true
	}
	var indexBytes int64
	for i := range t.topology.Partitions {
		if p := &t.topology.Partitions[i]; p.Descriptor.Keyspace == m.Index.ID {
			indexBytes += p.Bytes
		}
	}
	allowed := int(min(indexBytes/indexBytesPerLookup, lookupsMax))
	var oldest kv.Row
	for row, err := range t.rows(ctx,
		kv.Scan{
			Span: k.definition().Span(), Timestamp: m.Timestamp,
			After: kv.Timestamp(k.After), KeysOnly: true, Keys: allowed + 1,
		}) {
		allowed--
		if err != nil || allowed < 0 {
			return false
		}
		if row.Version != 0 && (oldest.Version == 0 || row.Version < oldest.Version) {
			oldest = row
		}
	}
	if oldest.Version == 0 {
		return true
	}
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := t.lookUp(probe, &oldest, m.Timestamp)
	return err == nil
}

// lookedUp returns the entries of the keys in a span of the backup's only keyspace, one at a time. They
// have the form of summarizeEntry, but the keys under which the backup stores those keys.
func (t *taker) lookedUp(ctx context.Context, m *manifest, span kv.Span) iter.Seq2[[]record, error] {
	return func(yield func([]record, error) bool) {
		k := m.Keyspaces[0]
		if k.History != nil {
			return
		}
		for row, err := range t.rows(ctx,
			kv.Scan{Span: fullSpan(k.ID, span), Timestamp: m.Timestamp, After: kv.Timestamp(k.After), KeysOnly: true}) {
			var entry []record
			if err == nil && row.Version != 0 {
				entry, err = t.lookUp(ctx, &row, m.Timestamp)
			}
			if !yield(entry, err) {
				return
			}
		}
		// Without an index, every key looks permanent.
		now, err := t.cluster.topology(ctx, "")
		if err == nil && named(now, kv.KeyspaceExpiry).ID != m.Index.ID {
			err = kv.Errorf(kv.NotFound, "the key expiry times were dropped during the backup: run the command again to save the keys without them")
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// lookUp returns the entry of a key, or none if the key is permanent.
func (t *taker) lookUp(ctx context.Context, row *kv.Row, at kv.Timestamp) ([]record, error) {
	a, err := t.admin(ctx, &kv.AdminRequest{
		NodeStatus: &kv.NodeQuery{Lifetime: &kv.LifetimeQuery{Key: row.Key, Version: row.Version, At: at}},
	})
	switch {
	case err != nil:
		return nil, err
	case a.Lifetime.End == 0 && a.Lifetime.Lease == 0:
		return nil, nil
	}
	value := append(binary.BigEndian.AppendUint64(nil, uint64(row.Version)), row.Key...)
	entry := record{
		KeyValue: kv.KeyValue{Key: stripKeyspace(row.Key), Value: value, Lease: a.Lifetime.Lease},
		written:  row.Version,
	}
	entry.expires = a.Lifetime.End.UnixMillis()
	return []record{entry}, nil
}
