package mvcc

import "github.com/kvd-db/kvd/kv"

// A store keeps two indexes of the versions in revisioned keyspaces: heads (heads.go) and change
// lists (changelist.go). Both are derived from the versions, in the same batch, and may cover only
// some of them. A read uses the versions themselves where an index has no entry. The indexes can
// therefore differ between replicas, and are not part of snapshots or digests.

// indexKinds lists the kinds of the indexes in key order. Their keys start with a full key.
var indexKinds = [...]byte{kindHead, kindChangeList}

// EnableIndexes makes the store index the versions of revisioned keyspaces that are written from
// now on. Releases before 0.3.0 do not maintain the indexes, so the store must be closed to them.
func (e *Engine) EnableIndexes() { e.indexing.Store(true) }

// indexes reports whether new versions of k are indexed.
func (e *Engine) indexes(k kv.Key) bool { return k.Keyspace().Revisioned() && e.indexing.Load() }

// indexSections returns the engine key ranges of the indexes of a partition's span. Other keyspaces than
// revisioned ones have only the lifetime index.
func indexSections(s kv.Span) (all []section) {
	if !s.Start.Keyspace().Revisioned() {
		lo, hi := spanBounds(kindLifetime, s)
		return []section{newSection(kindLifetime, lo, hi)}
	}
	for _, kind := range indexKinds {
		lo, hi := spanBounds(kind, s)
		all = append(all, newSection(kind, lo, hi))
	}
	return all
}

// index adds a version to the indexes. stored is its encoded value.
func (b *Batch) index(k kv.Key, ts kv.Timestamp, stored []byte) error {
	if len(stored) >= headFromBytes {
		head := [headBytes]byte(stored)
		if err := b.set(appendHeadKey(nil, k, ts), head[:]); err != nil {
			return err
		}
	}
	if b.late {
		return nil // the versions may not arrive in the order of their revisions
	}
	return b.changes.add(b, k, ts, stored)
}
