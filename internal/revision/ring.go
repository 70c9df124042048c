package revision

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/txn"
)

// ring holds the newest committed revisions in memory for a feed.
//
// Invariant: it contains every revision after from, either with all its changes or, if there are
// very many, as the span of their keys.
type ring struct {
	entries txn.FIFO[ringEntry]
	from    kv.Revision
	bytes   int // size of the keys and values
	items   int // number of changes and spans
}

// ringEntry holds one revision.
type ringEntry struct {
	revision kv.Revision
	changes  []change // nil if there are too many; they are then read from the engine
	span     *kv.Span // covers the changed keys if changes is nil
	bytes    int
}

const (
	// ringBytesPerChange limits the changes that the ring keeps for one revision to
	// RecentBytesMax / ringBytesPerChange, which is 4,096 by default. The event loop searches them
	// for every request.
	ringBytesPerChange = 8 << 10
	// ringItemsMax limits the number of changes in the ring. Each takes about 300 bytes beside its
	// key and values, so their size alone would not bound the memory of small changes.
	ringItemsMax = 64 << 10
	// ringCopyBytesMax is the size above which the keys and values of a revision are not copied,
	// because that would delay the event loop. Such a revision keeps its request in memory, but only
	// a few of them fit into the ring.
	ringCopyBytesMax = 4 << 20
)

// add appends the next revision, and drops the oldest ones that exceed bytesMax or ringItemsMax.
func (r *ring) add(revision kv.Revision, changes []change, unlisted *kv.Span, bytesMax int) {
	if len(changes) > max(bytesMax/ringBytesPerChange, 2) {
		unlisted = new(spanOf(len(changes), func(i int) kv.Key { return changes[i].Key }))
	}
	x := ringEntry{revision: revision}
	if unlisted != nil {
		x.span = &kv.Span{Start: slices.Clone(unlisted.Start), End: slices.Clone(unlisted.End)}
		x.bytes = len(unlisted.Start) + len(unlisted.End)
	} else {
		x.changes, x.bytes = copyChanges(changes)
	}
	r.entries.Push(x)
	r.bytes += x.bytes
	r.items += x.items()
	for (r.bytes > bytesMax || r.items > ringItemsMax) && r.entries.Len() > 1 {
		x, _ := r.entries.Pop()
		r.from = x.revision
		r.bytes -= x.bytes
		r.items -= x.items()
	}
}

func (x *ringEntry) items() int { return max(len(x.changes), 1) }

// copyChanges returns a copy of changes, and the size of their keys and values. Up to
// ringCopyBytesMax, the copy is deep. The originals point into their request and into the others
// that arrived with it, so keeping them could retain megabytes for a change of one byte.
func copyChanges(changes []change) (copies []change, bytes int) {
	for i := range changes {
		c := &changes[i]
		bytes += len(c.Key) + len(c.Value)
		if c.previous.value != nil {
			bytes += len(c.previous.value.Value)
		}
	}
	var buf []byte
	if bytes <= ringCopyBytesMax {
		buf = make([]byte, 0, bytes)
	}
	own := func(b []byte) []byte {
		if b == nil || buf == nil {
			return b
		}
		buf = append(buf, b...)
		return buf[len(buf)-len(b) : len(buf) : len(buf)]
	}
	var previous []kv.KeyValue
	if len(changes) == 1 { // the usual case takes one allocation
		both := &struct {
			change   [1]change
			previous [1]kv.KeyValue
		}{}
		copies, previous = both.change[:], both.previous[:]
	} else {
		copies, previous = make([]change, len(changes)), make([]kv.KeyValue, len(changes))
	}
	for i, c := range changes {
		c.Key = own(c.Key)
		c.Value = own(c.Value)
		if c.previous.value != nil {
			before := &previous[i]
			*before = *c.previous.value
			before.Key = c.Key
			before.Value = own(before.Value)
			c.previous.value = before
		}
		copies[i] = c
	}
	return copies, bytes
}

// pageChangesExpected bounds the space that a page reserves for changes that may not match.
const pageChangesExpected = 128

// page returns the changes in the ring that come after revision seen and match q. The ring ends at
// newest.
func (r *ring) page(q *kv.Changes, seen, newest kv.Revision) page {
	left := pageBytes(q)
	p, span := page{upTo: newest}, q.Span()
	// The revisions are consecutive, so entry i holds revision r.from+1+i.
	for i := max(0, int(seen-r.from)); i < r.entries.Len(); i++ {
		e := r.entries.At(i)
		before := len(p.changes)
		for j := range e.changes {
			c := &e.changes[j]
			if !span.Contains(c.Key) {
				continue
			}
			if p.changes == nil { // most revisions have one change, and most polls are for all keys
				p.changes = make([]kv.Change, 0, min(r.entries.Len()-i, pageChangesExpected))
			}
			x := publicChange(c, q.Previous)
			left -= changeBytes(q, &x)
			p.changes = append(p.changes, x)
			p.unknown = p.unknown || q.Previous && !c.previous.known && c.previous.value != nil
		}
		// A revision that does not fit, or whose changes the ring lacks, first ends the page before
		// it. It is omitted only at the start of a page, so a response never has both changes and a
		// span.
		absent := e.span != nil && e.span.Overlaps(span)
		switch {
		case before > 0 && (left < 0 || absent):
			p.changes = p.changes[:before]
			p.upTo = e.revision - 1
			return p
		case absent:
			omitted := e.span.Clamp(span)
			return page{upTo: e.revision, omitted: &omitted}
		case left < 0 && q.Bounded && len(p.changes) > 1:
			return omit(p.changes)
		}
	}
	return p
}
