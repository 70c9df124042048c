package sweep

import (
	"bytes"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// listAhead is how far beyond the wall clocks keys are listed, so that one list lasts for a doubt.
	listAhead = 10 * time.Minute
	// listBytesMax limits the memory of a list. Further keys are summarized by keyspace.
	listBytesMax = 32 << 20
	dueKeyBytes  = 48 // size of a dueKey without its key
)

// Doubt fails the reads of keys that have expired only if the wall clocks are right (rule T15). Neither
// their values nor their absence can be served until that is known. A Doubt is immutable, and nil
// fails nothing.
type Doubt struct {
	from  kv.Timestamp  // the TTLs that started before this timestamp are in doubt
	wall  kv.Timestamp  // the time according to the wall clocks
	index kv.KeyspaceID // the expiry index, which must stay readable
	list  *dueList      // nil until it is loaded; any version before from may then be due
	ended kv.Timestamp  // cluster time when the doubt was seen to have ended, or 0
}

// dueList holds the versions whose TTLs end before a time.
type dueList struct {
	until kv.Timestamp
	keys  []dueKey // sorted by key
	bytes int
	rest  map[kv.KeyspaceID]dueSpan // covers the keys beyond listBytesMax
}

type dueKey struct {
	key          kv.Key
	version, end kv.Timestamp
}

type dueSpan struct {
	keys kv.Span
	end  kv.Timestamp // the earliest
}

// Suspected returns the Doubt of a node that has not asked the core yet. It fails the reads of all
// versions that are older than kv.OutageTrustedMax by the node's wall clock.
func Suspected(wall kv.Timestamp) *Doubt {
	return &Doubt{from: subtract(wall, kv.OutageTrustedMax), wall: wall}
}

// Lags reports whether a timestamp is so far behind a wall clock that the time may be in doubt. The
// threshold is lower than the core's, because the clocks differ.
func Lags(t, wall kv.Timestamp) bool { return t < subtract(wall, kv.OutageTrustedMax/2) }

// Review returns the successor of d, which may be nil, given the core's description of cluster time.
// If the result is not Complete, the caller must put it into effect and call Review again: other nodes
// can read the index only from a node whose Doubt knows the index.
func (d *Doubt) Review(c Cluster, index kv.Keyspace, clock *kv.ClusterTime) (*Doubt, *kv.Error) {
	from, doubted := clock.InDoubt()
	switch {
	case index.ID == 0 || !doubted && !d.Complete():
		return nil, nil
	case !doubted:
		return d.linger(c, index, clock)
	}
	next := &Doubt{from: from, wall: max(clock.Wall(), clock.Now), index: index.ID}
	// A new doubt takes effect without a list first. The next call loads it.
	if d == nil || d.from != from || d.index != index.ID {
		return next, nil
	}
	next.list = d.list
	if d.list != nil && next.wall <= d.list.until {
		return next, nil
	}
	next.list = &dueList{
		until: next.wall + kv.MakeTimestamp(listAhead.Milliseconds(), 0), rest: map[kv.KeyspaceID]dueSpan{},
	}
	err := eachEntry(c, index, next.list.until, func(e *kv.Expiry) bool {
		if end := clock.ClaimedEnd(e); e.Start() < from && end <= next.list.until {
			next.list.add(dueKey{e.Key, e.Version, end})
		}
		return true
	})
	if err != nil {
		return d, err
	}
	slices.SortFunc(next.list.keys, func(a, b dueKey) int { return bytes.Compare(a.key, b.key) })
	return next, nil
}

// linger continues a doubt that has ended until the sweeps have caught up. Otherwise the keys that have
// indeed expired would become readable again in the meantime.
func (d *Doubt) linger(c Cluster, index kv.Keyspace, clock *kv.ClusterTime) (*Doubt, *kv.Error) {
	if d == nil {
		return nil, nil
	}
	next := *d
	next.wall = clock.Now
	if next.ended == 0 {
		next.ended = clock.Now
	}
	behind := false
	err := eachEntry(c, index, next.ended, func(*kv.Expiry) bool {
		behind = true
		return false
	})
	if err == nil && !behind {
		return nil, nil
	}
	return &next, err
}

// eachEntry calls visit for the entries of all shards that are due before a time, until it returns false.
func eachEntry(c Cluster, index kv.Keyspace, before kv.Timestamp, visit func(*kv.Expiry) bool) *kv.Error {
	s := &sweep{cluster: c, index: index, quiet: true}
	for shard := range uint8(kv.ExpiryShards) {
		for start := kv.ExpiryDue(shard, 0); start != nil; {
			entries, next, err := s.page(start, kv.ExpiryDue(shard, before), pageEntries)
			if err != nil {
				return err
			}
			for i := range entries {
				if !visit(&entries[i]) {
					return nil
				}
			}
			start = next
		}
	}
	return nil
}

func (l *dueList) add(k dueKey) {
	if l.bytes < listBytesMax {
		l.bytes += dueKeyBytes + len(k.key)
		l.keys = append(l.keys, k)
		return
	}
	s, ok := l.rest[k.key.Keyspace()]
	if !ok || bytes.Compare(k.key, s.keys.Start) < 0 {
		s.keys.Start = k.key
	}
	if !ok || bytes.Compare(k.key, s.keys.End) >= 0 {
		s.keys.End = k.key.Next()
	}
	if !ok || k.end < s.end {
		s.end = k.end
	}
	l.rest[k.key.Keyspace()] = s
}

// Complete reports whether d knows which keys are due.
func (d *Doubt) Complete() bool { return d == nil || d.list != nil }

// Screen returns the error that must replace the result of a request, or nil if the result may be
// sent. Reads from before the outage are not affected. A failed condition is screened too, because
// its error carries the key's current row.
func (d *Doubt) Screen(q *kv.Request, resp *kv.Response, err *kv.Error) *kv.Error {
	due := false
	switch {
	case d == nil || q.IsTimestampRequest():
	case err != nil:
		due = q.Commit != nil && err.Actual != nil && !isRemoval(q.Commit) && d.isDue(*err.Actual)
	case q.Read != nil && d.affects(q.Read.Timestamp):
		due = slices.ContainsFunc(resp.Rows, d.isDue)
	case q.Scan != nil && d.affects(q.Scan.Timestamp):
		due = slices.ContainsFunc(resp.Rows, d.isDue) || resp.Count > 0 && d.mayHoldDue(q.Scan.Span)
	}
	return refusal(q, due)
}

// Admit returns an error if a request must not be executed, because its success could rest on the value
// of a key that is due. newest returns a version that a key has reached, or 0.
func (d *Doubt) Admit(q *kv.Request, newest func(kv.Key) kv.Timestamp) *kv.Error {
	if d == nil || q.Commit == nil || isRemoval(q.Commit) {
		return nil
	}
	usesDue := func(w kv.Write) bool {
		switch {
		case w.Expect.Kind == kv.ExpectVersion:
			return d.isDue(kv.Row{Key: w.Key, Version: w.Expect.Version})
		case w.Expect.Kind == kv.ExpectAbsent, w.Expect.Kind == kv.ExpectNothing && w.Kind != kv.WriteAdd:
			return false
		}
		// The write will depend on a version that is not known yet, but is at least the newest.
		return d.hasDue(w.Key, newest(w.Key), math.MaxUint64)
	}
	due := slices.ContainsFunc(q.Commit.Writes, usesDue)
	for _, p := range q.Commit.Parts {
		due = due || slices.ContainsFunc(p.Writes, usesDue)
	}
	return refusal(q, due)
}

// refusal returns the error for a request that depends on a due key, and nil unless due is set.
func refusal(q *kv.Request, due bool) *kv.Error {
	if !due {
		return nil
	}
	e := kv.Errorf(kv.Unavailable,
		"a key may have expired: the wall clocks show a long outage, which is not confirmed yet").
		WithRemedy("; the request had no effect; try again, or run kvcli status for details")
	e.Partition = q.Partition
	return e
}

func (d *Doubt) affects(at kv.Timestamp) bool { return at == 0 || at >= d.from }

// isRemoval reports whether c is like a sweep's commit, whose condition fails for another version whether
// or not that has expired.
func isRemoval(c *kv.Commit) bool {
	other := func(w kv.Write) bool { return w.Kind != kv.WriteDelete || w.Expect.Kind != kv.ExpectVersion }
	return !slices.ContainsFunc(c.Writes, other) &&
		!slices.ContainsFunc(c.Parts, func(p kv.Part) bool { return slices.ContainsFunc(p.Writes, other) })
}

func (d *Doubt) isDue(r kv.Row) bool {
	// A scan with After reports deletions without a version.
	return r.Version != 0 && d.hasDue(r.Key, r.Version, r.Version)
}

// hasDue reports whether a version of key between first and last, inclusive, may be due.
func (d *Doubt) hasDue(key kv.Key, first, last kv.Timestamp) bool {
	switch {
	case key.Keyspace() == d.index:
		return false
	case d.list == nil:
		return first < d.from
	}
	for _, k := range d.list.keysFrom(key) {
		if !bytes.Equal(k.key, key) {
			break
		}
		if first <= k.version && k.version <= last && k.end <= d.wall {
			return true
		}
	}
	s, ok := d.list.rest[key.Keyspace()]
	return ok && first < d.from && s.end <= d.wall && s.keys.Contains(key)
}

// mayHoldDue reports whether a count of a span may include a key that is due.
func (d *Doubt) mayHoldDue(keys kv.Span) bool {
	if d.list == nil {
		return true
	}
	for _, k := range d.list.keysFrom(keys.Start) {
		if !keys.Contains(k.key) {
			break
		}
		if k.end <= d.wall {
			return true
		}
	}
	s, ok := d.list.rest[keys.Start.Keyspace()]
	return ok && s.end <= d.wall && s.keys.Overlaps(keys)
}

// keysFrom returns the listed keys at and after key.
func (l *dueList) keysFrom(key kv.Key) []dueKey {
	i, _ := slices.BinarySearchFunc(l.keys, key, func(k dueKey, key kv.Key) int { return bytes.Compare(k.key, key) })
	return l.keys[i:]
}
