package mvcc

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/internal/invariant/interleave"
	"github.com/kvd-db/kvd/kv"
)

// SnapshotSink receives a replica snapshot. It writes the chunks to sstables in the staging
// directory, and Ingest adds them to the store. Until then the sstables are not part of the store,
// and a restart deletes them.
type SnapshotSink struct {
	e      *Engine
	args   SnapshotArgs
	state  ReplicaState
	tables tables
	index  tables // replaces the indexes: it holds heads or lifetimes, and no change lists
	number uint32 // number of the next expected chunk
	totals snapshotTotals
	last   []byte // last engine key received
	ended  bool
	excise pebble.KeyRange // data range that Ingest excises
	beyond kv.Span         // keys of the old replica after the snapshot's span; none if Start is empty
}

// NewSnapshotSink returns a sink for the snapshot that a describes. The sink rejects a snapshot
// with a different partition, span or system prefix.
func (e *Engine) NewSnapshotSink(a SnapshotArgs) (*SnapshotSink, error) {
	if a.Span.IsEmpty() {
		return nil, kv.Errorf(kv.Internal,
			"cannot receive a snapshot of partition %d with an empty span; report this as a bug", a.Partition)
	}
	lo, hi := spanBounds(kindData, a.Span)
	return &SnapshotSink{
		e: e, args: a, excise: pebble.KeyRange{Start: lo, End: hi},
		tables: tables{e: e, id: e.receivers.Add(1), sections: a.sections(), bytesMax: tableBytesMax},
		index:  tables{e: e, id: e.receivers.Add(1), sections: indexSections(a.Span), bytesMax: tableBytesMax},
	}, nil
}

// Span returns the key span of the snapshot.
func (s *SnapshotSink) Span() kv.Span { return s.args.Span }

// widen makes Ingest also delete the keys that the old replica holds beyond the snapshot's span,
// which happens if the replica has missed splits. The old span is final only at ingestion, when the
// replica has stopped applying entries.
func (s *SnapshotSink) widen() {
	old, ok := s.e.Replica(s.args.Partition)
	if !ok || len(s.args.Span.End) == 0 || !old.Descriptor.Span.Contains(s.args.Span.End) {
		return
	}
	s.beyond = kv.Span{Start: s.args.Span.End, End: old.Descriptor.Span.End}
	_, s.excise.End = spanBounds(kindData, s.beyond)
}

// Add processes the next chunk and reports whether it was the last.
func (s *SnapshotSink) Add(b []byte) (done bool, err error) {
	c, err := decodeChunk(b)
	if err != nil {
		return false, err
	}
	if c.partition != s.args.Partition || c.number != s.number || s.ended ||
		(c.number == 0) != (c.kind == chunkHeader) {
		return false, kv.Errorf(kv.Invalid,
			"received snapshot chunk %d (type %d) of partition %d, expected chunk %d of partition %d; send the snapshot again",
			c.number, c.kind, c.partition, s.number, s.args.Partition)
	}
	switch c.kind {
	case chunkHeader:
		err = s.header(c.body)
	case chunkEntries:
		err = s.entries(c.body)
	case chunkEnd:
		err = s.end(c.body)
	default:
		err = kv.Errorf(kv.Invalid,
			"snapshot chunk has unknown type %d; run the same or adjacent releases on all nodes", c.kind)
	}
	if err != nil {
		return false, err
	}
	s.totals.addChunk(c.sum)
	s.number++
	return s.ended, nil
}

func (s *SnapshotSink) header(body []byte) error {
	a, state, err := decodeSnapshotHeader(body)
	if err != nil {
		return err
	}
	if a.Partition != s.args.Partition || !bytes.Equal(a.Span.Start, s.args.Span.Start) ||
		!bytes.Equal(a.Span.End, s.args.Span.End) || a.SystemPrefix != s.args.SystemPrefix {
		return kv.Errorf(kv.Invalid,
			"received a snapshot of partition %d with span [%x, %x), expected partition %d with span [%x, %x); send the snapshot again",
			a.Partition, a.Span.Start, a.Span.End, s.args.Partition, s.args.Span.Start, s.args.Span.End)
	}
	s.state = state
	return nil
}

func (s *SnapshotSink) entries(body []byte) error {
	c := codec.NewReader(body)
	for len(c.Rest()) > 0 {
		k, v := c.Bytes(), c.Bytes()
		if c.Failed() {
			break
		}
		if len(k) == 0 || validateKey(k) != nil || s.last != nil && compareKeys(s.last, k) >= 0 {
			return kv.Errorf(kv.Corruption,
				"snapshot of partition %d has an invalid or out-of-order key %x after %x; send it again from another replica",
				s.args.Partition, k, s.last)
		}
		if err := s.tables.set(k, v); err != nil {
			return err
		}
		if err := s.derive(k, v); err != nil {
			return err
		}
		s.last = append(s.last[:0], k...)
		s.totals.entries++
		s.totals.bytes += uint64(len(k) + len(v))
	}
	return decoded(&c, "the snapshot entries")
}

// derive adds a valid entry of the snapshot to the indexes.
func (s *SnapshotSink) derive(ek, stored []byte) error {
	switch {
	case ek[0] != kindData:
	case stored[0]&flagLifetime != 0:
		k, ts, _ := splitDataKey(ek)
		v, _ := splitStored(stored)
		return lifetimeEntries(new([]byte), k, ts, v.Life, s.index.set)
	case len(stored) >= headFromBytes && s.args.Span.Start.Keyspace().Revisioned() && s.e.indexes(ek[1:]):
		return s.index.set(headKeyOf(nil, ek), stored[:headBytes])
	}
	return nil
}

func (s *SnapshotSink) end(body []byte) error {
	t, err := decodeTotals(body)
	if err != nil {
		return err
	}
	if t != s.totals {
		return kv.Errorf(kv.Corruption,
			"snapshot of partition %d declares %d entries (%d bytes), but %d entries (%d bytes) were received; send the snapshot again",
			s.args.Partition, t.entries, t.bytes, s.totals.entries, s.totals.bytes)
	}
	// Finish the last sstables now, so that a full disk is detected while the snapshot can still be
	// rejected.
	for _, t := range []*tables{&s.tables, &s.index} {
		if t.w == nil {
			continue
		}
		if err := t.finishSection(); err != nil {
			return err
		}
	}
	s.ended = true
	return nil
}

// State returns the replica state in the snapshot, with the replica ID set to zero. It is valid
// after the first chunk.
func (s *SnapshotSink) State() ReplicaState { return s.state }

// Ingest atomically replaces the replica's contents and state with the snapshot and the given
// state. The change is durable when Ingest returns (step 2 of rule 50). The sink must have received
// the last chunk. If Ingest returns DiskFull, the store is unchanged and the call may be retried.
func (s *SnapshotSink) Ingest(state *ReplicaState) error {
	if !s.ended {
		return kv.Errorf(kv.Internal, "snapshot of partition %d ingested before its last chunk; report this as a bug",
			s.args.Partition)
	}
	if state.Descriptor.Partition != s.args.Partition {
		return kv.Errorf(kv.Internal,
			"snapshot of partition %d ingested with the state of partition %d; report this as a bug",
			s.args.Partition, state.Descriptor.Partition)
	}
	if err := s.e.flushBeforeIngest(s.args.Partition); err != nil {
		return err
	}
	// The sstables that are written from here on depend on the old replica's current keys and span.
	// A failed attempt discards them but keeps the received ones, so a retry needs no new transfer.
	was, indexWas := s.tables.received(), s.index.received()
	s.widen()
	err := s.tables.finish(state)
	if err == nil {
		err = s.index.finishSections()
	}
	if err == nil && len(s.beyond.Start) > 0 {
		err = s.tables.clear(s.beyond)
	}
	if err == nil {
		err = s.e.checkExcise(s.excise)
	}
	if err == nil {
		s.e.keys.set(s.args.Partition, state.Counters)
		err = s.e.changeReplicas(replicaChanges{s.args.Partition: retainedOf(state)}, s.ingestTables)
	}
	if err != nil {
		s.tables.rollback(was)
		s.index.rollback(indexWas)
		return err
	}
	s.tables.paths = nil
	s.index.paths = nil
	s.e.HoldSpan(s.args.Partition, s.args.Span)
	return nil
}

// ingestTables replaces the replica's keys with the finished sstables.
func (s *SnapshotSink) ingestTables() error {
	defer s.e.pace.suspendPacing()() // commits block while an overlapping memtable is flushed
	defer s.e.recent.clear()
	return s.e.versionCache.replace(func() error {
		if err := s.e.frozen.freeze(s.e.db); err != nil {
			return err
		}
		defer s.e.frozen.thaw()
		paths := slices.Concat(s.tables.paths, s.index.paths)
		_, err := s.e.db.IngestAndExcise(context.Background(), paths, nil, nil, s.excise)
		s.e.opts.Interleave.At(interleave.Committing)
		return wrapError("ingesting a snapshot", err)
	})
}

// Close releases the sink's resources. It must be called even after a successful Ingest.
func (s *SnapshotSink) Close() {
	s.tables.remove()
	s.index.remove()
}

// IngestSnapshot ingests a snapshot whose chunks are all in memory. See SnapshotSink.Ingest.
func (e *Engine) IngestSnapshot(a SnapshotArgs, chunks [][]byte, state *ReplicaState) error {
	s, err := e.NewSnapshotSink(a)
	if err != nil {
		return err
	}
	defer s.Close()
	for _, c := range chunks {
		if _, err := s.Add(c); err != nil {
			return err
		}
	}
	return s.Ingest(state)
}
