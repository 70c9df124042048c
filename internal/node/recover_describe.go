package node

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/internal/recovery"
	"github.com/kvd-db/kvd/internal/revision"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// Describe adds the node's replicas and the core's records to d. It applies entries that may never
// be committed, so the engine must be a disposable copy.
func (s *Stopped) Describe(d *recovery.Description) error {
	all, err := s.replayAll(func(*mvcc.ReplicaState) bool { return false })
	if err != nil {
		return err
	}
	for _, r := range all {
		if err := r.noteDamage(r.inspect()); err != nil {
			return err
		}
		if r.core != nil {
			d.Core = r.core.machine.Records()
			r.Newest = r.core.machine.Time()
		}
		d.Replicas = append(d.Replicas, r.Replica)
	}
	slices.SortFunc(d.Replicas, func(a, b recovery.Replica) int {
		return cmp.Compare(a.Descriptor.Partition, b.Descriptor.Partition)
	})
	return nil
}

// inspect finds the replica's newest version and the partitions that its transactions are waiting
// for.
func (r *replay) inspect() error {
	reader, err := r.store.Engine.NewReader()
	if err != nil {
		return err
	}
	defer reader.Close()
	span := r.Descriptor.Span
	if k := r.Descriptor.Keyspace; k.Revisioned() {
		var newest kv.Revision
		newest, err = revision.Newest(reader, k)
		r.Newest = kv.Timestamp(newest)
	} else {
		r.Newest, err = newestVersion(reader, span)
	}
	if err != nil {
		return err
	}
	holders := map[kv.TxID]bool{}
	err = cmp.Or(reader.Locks(span, func(l *mvcc.Lock) error {
		if !holders[l.ID] {
			holders[l.ID] = true
			r.Awaits = append(r.Awaits, l.Partition)
			r.Anchors = append(r.Anchors, recovery.Anchor{Partition: l.Partition, Key: slices.Clone(l.Anchor)})
		}
		return nil
	}), reader.Records(span, func(x *mvcc.Record) error {
		for _, p := range x.Participants {
			r.Awaits = append(r.Awaits, p.Partition)
		}
		return nil
	}))
	slices.Sort(r.Awaits)
	r.Awaits = slices.Compact(r.Awaits)
	return err
}

// newestVersion returns the highest timestamp in a span. It uses binary search, which is fast
// because the engine skips blocks that contain no newer versions.
func newestVersion(r *mvcc.Reader, span kv.Span) (newest kv.Timestamp, _ error) {
	for atMost := mvcc.MaxTimestamp; newest < atMost; {
		middle := newest + (atMost-newest)/2
		switch key, ts, found, err := r.NewestIn(span, middle); {
		case err != nil:
			return newest, err
		case found:
			newest = ts
			span.Start = key
		default:
			atMost = middle
		}
	}
	return newest, nil
}
