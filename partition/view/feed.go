package view

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// Recent is what a leader knows to have changed after the timestamp of a feed, so that the engine need not be searched for it.
type Recent struct {
	Writes   []Written // by timestamp; all up to Complete, but for those of Task.Candidates
	Complete kv.Timestamp
}

// Written is a version that is in the engine.
type Written struct {
	At  kv.Timestamp
	Key kv.Key
}

// executeFeed finds what has changed in a span after one timestamp, up to the task's. As any read at that, it shows all that will
// ever be committed there by then.
func (t *Task) executeFeed(r *mvcc.Reader) *Result {
	f := t.Scan.Feed
	if err := t.checkRetained(r, f.After); err != nil { // what was overwritten before may be gone
		return &Result{Err: err}
	}
	changes, complete, err := t.changes(r)
	if err == nil {
		changes, err = t.addCommittedLocks(r, changes, complete)
	}
	if err != nil {
		return Failed(err)
	}
	resp := &kv.Response{Timestamp: complete, Term: t.Term, Heard: t.Heard, Changes: make([]kv.Changed, len(changes))}
	for i := range changes {
		c := &changes[i]
		resp.Changes[i] = kv.Changed{Row: kv.Row{Key: c.Key, Value: c.Value, Version: c.Timestamp}, Deleted: c.Tombstone, ID: c.ID}
	}
	if f.Previous {
		if err := addPrevious(r, resp, limit(t.Scan.Bytes, kv.ScanPageBytesMax)); err != nil {
			return Failed(err)
		}
	}
	return &Result{Response: resp}
}

// changes are the versions that are in the engine, and up to when they are complete.
func (t *Task) changes(r *mvcc.Reader) ([]mvcc.Changed, kv.Timestamp, error) {
	left := limit(t.Scan.Bytes, kv.ScanPageBytesMax)
	if t.Recent == nil {
		return r.ChangesAfter(t.Scan.Span, t.Scan.Feed.After, t.At, left)
	}
	all := make([]mvcc.Changed, 0, len(t.Recent.Writes))
	for i := range t.Recent.Writes {
		w := &t.Recent.Writes[i]
		if left <= 0 && w.At != all[i-1].Timestamp {
			return all, w.At - 1, nil
		}
		v, ok, err := r.Get(w.Key, w.At)
		if err != nil {
			return nil, 0, err
		}
		if !ok || v.Timestamp != w.At {
			return nil, 0, kv.Errorf(kv.Internal, "the version at %v that was written in partition %d is not there: report this", w.At, t.Partition)
		}
		left -= len(w.Key) + len(v.Value)
		all = append(all, mvcc.Changed{Key: w.Key, Version: v})
	}
	return all, t.Recent.Complete, nil
}

// addCommittedLocks adds what is still a lock, or was one when the leader looked, though its transaction is committed (rule D8a). What
// belongs to one transaction is in the order of the keys then.
func (t *Task) addCommittedLocks(r *mvcc.Reader, changes []mvcc.Changed, complete kv.Timestamp) ([]mvcc.Changed, error) {
	for i := range t.Candidates {
		c := &t.Candidates[i]
		if c.Timestamp <= t.Scan.Feed.After || c.Timestamp > complete {
			continue
		}
		v, ok, err := r.Get(c.Key, c.Timestamp)
		if err != nil {
			return nil, err
		}
		if !ok || v.Timestamp != c.Timestamp {
			k, there, err := r.LockOn(c.Key)
			if err != nil {
				return nil, err
			}
			if !there || k.ID != c.ID {
				continue // shared
			}
			v = mvcc.Version{Timestamp: c.Timestamp, Value: k.Value, Tombstone: k.Write == kv.WriteDelete}
			if bytes.Equal(k.Anchor, k.Key) {
				v.ID = k.ID
			}
		}
		changes = append(changes, mvcc.Changed{Key: c.Key, Version: v})
	}
	slices.SortFunc(changes, func(a, b mvcc.Changed) int {
		return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), bytes.Compare(a.Key, b.Key))
	})
	return slices.CompactFunc(changes, func(a, b mvcc.Changed) bool {
		return a.Timestamp == b.Timestamp && bytes.Equal(a.Key, b.Key)
	}), nil
}

// addPrevious reads what was there before each change. It is retained: the change came after the feed's timestamp.
// The page ends before the transaction with which these values exceed pageBytes, unless that is the first.
func addPrevious(r *mvcc.Reader, resp *kv.Response, pageBytes int) error {
	size, first := 0, 0 // first is where the transaction at hand begins
	for i := range resp.Changes {
		c := &resp.Changes[i]
		if c.Version != resp.Changes[first].Version {
			first = i
		}
		v, ok, err := r.Get(c.Key, c.Version-1)
		if err != nil {
			return err
		}
		if !ok || v.Tombstone {
			continue
		}
		if size += len(v.Value); size > pageBytes && first > 0 {
			resp.Changes, resp.Timestamp = resp.Changes[:first], c.Version-1
			return nil
		}
		if size > kv.CommitBytesMax { // the client reads them itself
			return kv.LimitError("the size of what one transaction has overwritten, in bytes", kv.CommitBytesMax, int64(size), "watch without previous values, or with a newer client")
		}
		c.Previous = &kv.Row{Key: c.Key, Value: v.Value, Version: v.Timestamp}
	}
	return nil
}
