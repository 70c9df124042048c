package partition

import (
	"bytes"
	"slices"
	"sort"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
)

// recentWrites tracks the keys and timestamps of recently applied versions, for change feeds.
//
// Invariant: once since is set, every version above it is either in the list or not applied yet.
type recentWrites struct {
	since     kv.Timestamp   // the list is complete above this timestamp; 0 if unknown
	list      []view.Written // sorted by timestamp, then by key
	forgotten kv.Timestamp   // newest timestamp evicted from the list
	bytes     int
	// Keys are copied into room, so that they do not keep their request messages in memory.
	room []byte
}

const (
	recentWritesMax = 1 << 15
	recentBytesMax  = 4 << 20  // limit on the total size of the tracked keys
	recentRoomBytes = 16 << 10 // allocation unit of the key buffer
	recentPageMax   = 1 << 12  // limit on writes per feed response, unless one transaction has more
)

// from records that every version above t has been tracked.
func (x *recentWrites) from(t kv.Timestamp) { x.since = max(t, x.forgotten) }

// add tracks a version, evicting old ones if the list is full.
func (x *recentWrites) add(at kv.Timestamp, key kv.Key) {
	if len(x.list) >= recentWritesMax || x.bytes >= recentBytesMax {
		x.drop(len(x.list)/4 + 1)
	}
	if len(key) > cap(x.room)-len(x.room) {
		x.room = make([]byte, 0, max(recentRoomBytes, len(key)))
	}
	n := len(x.room)
	x.room = append(x.room, key...)
	// Versions arrive roughly in timestamp order, so the position is nearly always the end.
	i := len(x.list)
	for i > 0 && (x.list[i-1].At > at || x.list[i-1].At == at && bytes.Compare(x.list[i-1].Key, key) > 0) {
		i--
	}
	x.list = slices.Insert(x.list, i, view.Written{At: at, Key: x.room[n:len(x.room):len(x.room)]})
	x.bytes += len(key)
}

// drop evicts the n oldest versions.
func (x *recentWrites) drop(n int) {
	for _, w := range x.list[:n] {
		x.bytes -= len(w.Key)
	}
	x.forgotten = max(x.forgotten, x.list[n-1].At)
	// The list is now complete only above the evicted versions. If since is not known yet, from
	// applies that limit later.
	if x.since != 0 {
		x.from(x.since)
	}
	x.list = slices.Delete(x.list, 0, n)
	if len(x.list) == 0 {
		x.list = nil
		x.room = nil
	}
}

// forget evicts the versions at or below t, but only if they make up more than a quarter of the
// list, because eviction moves all remaining elements.
func (x *recentWrites) forget(t kv.Timestamp) {
	if n := x.after(t); n > len(x.list)/4 {
		x.drop(n)
	}
}

// covers reports whether the list is complete above the given timestamp.
func (x *recentWrites) covers(after kv.Timestamp) bool { return x.since != 0 && after >= x.since }

// after returns the index of the first version above t.
func (x *recentWrites) after(t kv.Timestamp) int {
	return sort.Search(len(x.list), func(i int) bool { return x.list[i].At > t })
}

// any reports whether the span has a version above the given timestamp.
func (x *recentWrites) any(s kv.Span, after kv.Timestamp) bool {
	return slices.ContainsFunc(x.list[x.after(after):], func(w view.Written) bool { return s.Contains(w.Key) })
}

// in returns the span's versions with timestamps in (after, upTo]. If the page fills up, it stops
// early at a transaction boundary.
func (x *recentWrites) in(s kv.Span, after, upTo kv.Timestamp) *view.Recent {
	found := &view.Recent{Complete: upTo}
	for i := x.after(after); i < len(x.list) && x.list[i].At <= upTo; i++ {
		w := x.list[i]
		if n := len(found.Writes); n >= recentPageMax && found.Writes[n-1].At != w.At {
			found.Complete = w.At - 1
			break
		}
		if s.Contains(w.Key) {
			found.Writes = append(found.Writes, w)
		}
	}
	return found
}
