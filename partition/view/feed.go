package view

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// Recent lists the writes after a feed's timestamp that the leader has tracked in memory, which
// saves a search of the engine.
type Recent struct {
	Writes   []Written // all writes up to Complete except Task.Candidates, by timestamp
	Complete kv.Timestamp
}

// Written identifies a version in the engine.
type Written struct {
	At  kv.Timestamp
	Key kv.Key
}

// executeFeed returns the changes in a span after the feed's timestamp, up to the task's timestamp.
// Like any read, it sees every write that will ever commit at or below that timestamp.
func (t *Task) executeFeed(r *mvcc.Reader) *Result {
	f := t.Scan.Feed
	// Versions below the GC threshold may have been deleted.
	if err := t.checkRetained(r, f.After); err != nil {
		return &Result{Err: err}
	}
	changes, complete, err := t.changes(r)
	if err == nil {
		changes, err = t.addCommittedLocks(r, changes, complete)
	}
	if err != nil {
		return Failed(err)
	}
	changes = slices.DeleteFunc(changes, func(c mvcc.Changed) bool { return c.Key.IsOutcomeKey() })
	resp := &kv.Response{
		Timestamp: complete, Term: t.Term, Observed: t.Observed,
		Changes: make([]kv.Changed, len(changes)),
	}
	for i := range changes {
		c := &changes[i]
		resp.Changes[i] = kv.Changed{
			Row:     c.Row(c.Key, t.Scan.Lifetimes),
			Deleted: c.Tombstone,
			Expired: c.Expired && t.Scan.Lifetimes,
			ID:      c.ID,
		}
		if err := t.dateLifetime(&resp.Changes[i].Row); err != nil {
			return &Result{Err: err}
		}
	}
	if f.Previous {
		if err := t.addPrevious(r, resp, limit(t.Scan.Bytes, kv.ScanPageBytesMax)); err != nil {
			return Failed(err)
		}
	}
	return &Result{Response: resp}
}

// changes returns the changed versions in the engine, and the timestamp up to which the list is
// complete.
func (t *Task) changes(r *mvcc.Reader) ([]mvcc.Changed, kv.Timestamp, error) {
	page := limit(t.Scan.Bytes, kv.ScanPageBytesMax)
	left := page
	if t.Recent == nil {
		return r.ChangesAfter(t.Scan.Span, t.Scan.Feed.After, t.At, left)
	}
	all := make([]mvcc.Changed, 0, len(t.Recent.Writes))
	for i := range t.Recent.Writes {
		w := &t.Recent.Writes[i]
		// A full page ends only between two timestamps, so that no transaction is split (rule W3).
		// left starts positive, so i is above 0 here.
		if left <= 0 && w.At != all[i-1].Timestamp {
			return all, w.At - 1, nil
		}
		v, ok, err := r.Get(w.Key, w.At)
		if err != nil {
			return nil, 0, err
		}
		if !ok || v.Timestamp != w.At {
			return nil, 0, kv.Errorf(kv.Internal,
				"the version written at %v in partition %d is missing; please report this bug", w.At, t.Partition)
		}
		left -= len(w.Key) + len(v.Value)
		if err := r.Keep(page - left); err != nil {
			return nil, 0, err
		}
		all = append(all, mvcc.Changed{Key: w.Key, Version: v})
	}
	return all, t.Recent.Complete, nil
}

// addCommittedLocks adds the writes of committed transactions that were still locks when the leader
// checked (rule D8a). The result is sorted by timestamp and then by key.
func (t *Task) addCommittedLocks(
	r *mvcc.Reader, changes []mvcc.Changed, complete kv.Timestamp,
) ([]mvcc.Changed, error) {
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
			k, there, err := r.LockOf(c.Key, c.ID)
			if err != nil {
				return nil, err
			}
			if !there {
				continue // the transaction only read the key, under a shared lock
			}
			v = k.Version(c.Timestamp, kv.TxID{})
			if bytes.Equal(k.Anchor, k.Key) {
				v.ID = k.ID
			}
		}
		changes = append(changes, mvcc.Changed{Key: c.Key, Version: v})
	}
	slices.SortFunc(changes, func(a, b mvcc.Changed) int {
		return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), bytes.Compare(a.Key, b.Key))
	})
	// A lock that was resolved before the snapshot was taken can appear twice: as a version, and as
	// a candidate.
	return slices.CompactFunc(changes, func(a, b mvcc.Changed) bool {
		return a.Timestamp == b.Timestamp && bytes.Equal(a.Key, b.Key)
	}), nil
}

// addPrevious adds the previous value to each change. Those values are still retained, because each
// change is above the feed's timestamp. If they exceed pageBytes, the page is cut before the
// transaction that crosses the limit, unless it is the first.
func (t *Task) addPrevious(r *mvcc.Reader, resp *kv.Response, pageBytes int) error {
	size, first := 0, 0 // first is the index at which the current transaction starts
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
		size += len(v.Value)
		if size > pageBytes && first > 0 {
			resp.Changes = resp.Changes[:first]
			resp.Timestamp = c.Version - 1
			return nil
		}
		if size > kv.CommitBytesMax { // the client then reads the values separately
			return kv.LimitError("the size of what one transaction has overwritten, in bytes", kv.CommitBytesMax,
				int64(size), "watch without previous values, or upgrade the client")
		}
		if err := r.Keep(size); err != nil {
			return err
		}
		c.Previous = new(v.Row(c.Key, t.Scan.Lifetimes))
		if err := t.dateLifetime(c.Previous); err != nil {
			return err
		}
	}
	return nil
}
