package mvcc

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kvd-db/kvd/kv"
)

// SnapshotSource reads a consistent snapshot of a replica, one chunk at a time, at a rate that the
// caller controls. It pins the sstables that it reads.
type SnapshotSource struct {
	r        *Reader
	args     SnapshotArgs
	state    ReplicaState
	sections []section // remaining sections; the first is being read
	it       *pebble.Iterator
	number   uint32
	totals   snapshotTotals
	ended    bool
}

// NewSnapshotSource takes a snapshot of a replica. The snapshot includes the replica state, with
// the replica ID set to zero.
func (e *Engine) NewSnapshotSource(a SnapshotArgs) (*SnapshotSource, error) {
	if a.Span.IsEmpty() {
		return nil, kv.Errorf(kv.Internal,
			"snapshot of partition %d requested with an empty span; report this as a bug", a.Partition)
	}
	r, err := e.newBackgroundReader()
	if err != nil {
		return nil, err
	}
	s, ok, err := r.ReplicaState(a.Partition)
	if err == nil && !ok {
		err = kv.Errorf(kv.NotFound, "cannot create a snapshot: the store has no replica of partition %d", a.Partition)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	if a.ChunkBytes <= 0 || a.ChunkBytes > ChunkBytesDefault {
		a.ChunkBytes = ChunkBytesDefault
	}
	s.Replica = 0
	return &SnapshotSource{r: r, args: a, state: s, sections: a.sections()}, nil
}

// State returns the replica state in the snapshot, with the replica ID set to zero.
func (s *SnapshotSource) State() ReplicaState { return s.state }

// Close releases the snapshot.
func (s *SnapshotSource) Close() {
	if s.it != nil {
		_ = s.it.Close()
		s.it = nil
	}
	s.r.Close()
}

// Next returns the next chunk, or nil after the last chunk. The caller owns the returned slice.
func (s *SnapshotSource) Next() ([]byte, error) {
	if s.ended {
		return nil, nil
	}
	if s.number == 0 {
		b := beginChunk(nil, chunkHeader, s.args.Partition, s.number)
		return s.seal(appendSnapshotHeader(b, &s.args, &s.state)), nil
	}
	b := beginChunk(make([]byte, 0, s.args.ChunkBytes+1<<10), chunkEntries, s.args.Partition, s.number)
	empty := len(b)
	b, err := s.fill(b)
	if err != nil {
		return nil, err
	}
	if len(b) > empty {
		return s.seal(b), nil
	}
	s.ended = true
	return s.seal(s.totals.append(beginChunk(b[:0], chunkEnd, s.args.Partition, s.number))), nil
}

func (s *SnapshotSource) seal(b []byte) []byte {
	b, sum := sealChunk(b)
	s.totals.addChunk(sum)
	s.number++
	return b
}

// fill appends entries to b until the chunk is full or no entries remain. It appends at least one
// entry if any remain.
func (s *SnapshotSource) fill(b []byte) ([]byte, error) {
	for begin := len(b); len(b)-begin < s.args.ChunkBytes; {
		ok, err := s.entry()
		if err != nil || !ok {
			return b, err
		}
		v, err := s.it.ValueAndErr()
		if err != nil {
			return b, wrapError("reading a replica snapshot", err)
		}
		k := s.it.Key()
		b = binary.AppendUvarint(b, uint64(len(k)))
		b = append(b, k...)
		b = binary.AppendUvarint(b, uint64(len(v)))
		b = append(b, v...)
		s.totals.entries++
		s.totals.bytes += uint64(len(k) + len(v))
	}
	return b, nil
}

// entry advances to the next entry, moving to the next section if necessary. It returns false after
// the last entry.
func (s *SnapshotSource) entry() (bool, error) {
	for len(s.sections) > 0 {
		var ok bool
		if s.it == nil {
			it, err := s.r.clone(&pebble.IterOptions{LowerBound: s.sections[0].lo, UpperBound: s.sections[0].hi})
			if err != nil {
				return false, err
			}
			s.it = it
			ok = it.First()
		} else {
			ok = s.it.Next()
		}
		if ok {
			return true, nil
		}
		err := wrapError("reading a replica snapshot", s.it.Error())
		_ = s.it.Close() // Close returns the same error as err
		s.it = nil
		if err != nil {
			return false, err
		}
		s.sections = s.sections[1:]
	}
	return false, nil
}

// ExportSnapshot calls fn with each chunk of a consistent snapshot of a replica and returns the
// snapshot's replica state. fn owns the chunks and may block to limit the rate.
func (e *Engine) ExportSnapshot(a SnapshotArgs, fn func(chunk []byte) error) (ReplicaState, error) {
	s, err := e.NewSnapshotSource(a)
	if err != nil {
		return ReplicaState{}, err
	}
	defer s.Close()
	for {
		chunk, err := s.Next()
		if err != nil {
			return ReplicaState{}, err
		}
		if chunk == nil {
			return s.state, nil
		}
		if err := fn(chunk); err != nil {
			return ReplicaState{}, err
		}
	}
}
