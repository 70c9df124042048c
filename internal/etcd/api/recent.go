package api

import (
	"sort"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// recent buffers the hub's newest events for watchers that are slightly behind. It is guarded by
// the hub's mu.
type recent struct {
	events  []*event // all events after revision from
	batches []batch  // one entry for the events of each poll, oldest first
	from    kv.Revision
	bare    kv.Revision // events up to this revision may lack previous values
	bytes   int
	dropped int // bytes dropped since add last returned true
}

// batch describes the events that one poll returned.
type batch struct {
	events, bytes int
	charge        *memory.Charge
}

// joinEventsMax bounds the events that one call of read examines, because it holds the hub's lock
// and so blocks all other watchers.
const joinEventsMax = 10_000

// restart drops all events. The next events added must follow revision from.
func (r *recent) restart(from kv.Revision) {
	for _, b := range r.batches {
		b.charge.Release()
	}
	*r = recent{from: from}
}

// add appends events, and drops the oldest events beyond bytesMax. It drops all events if the node
// is short of memory. It returns true each time another eighth of bytesMax has been dropped.
func (r *recent) add(events []*event, previous bool, bytesMax int, m *watchMemory) bool {
	if len(events) == 0 {
		return false
	}
	if last := events[len(events)-1]; !previous && last.omitted == nil {
		r.bare = last.revision
	}
	b := batch{events: len(events), bytes: sizeOfEvents(events)}
	keep := bytesMax
	var err *kv.Error
	b.charge, err = m.node.TryTake(int64(b.bytes))
	if err != nil || m.crowded() {
		keep = 0
	}
	r.events = append(r.events, events...)
	r.batches = append(r.batches, b)
	r.bytes += b.bytes
	for r.bytes > keep {
		b := r.batches[0]
		b.charge.Release()
		r.from = r.events[b.events-1].revision
		r.bytes -= b.bytes
		r.dropped += b.bytes
		clear(r.events[:b.events])
		r.events = r.events[b.events:]
		r.batches = r.batches[1:]
	}
	if r.dropped <= bytesMax/8 {
		return false
	}
	r.dropped = 0
	return true
}

// read returns a watcher's next events, and the revision up to which they are complete. The events
// exceed bytesMax only if they all belong to one revision. ok is false if the watcher's next
// revision is not in the buffer.
func (r *recent) read(w *watcher, dispatched kv.Revision, bytesMax int) (events []*event, upTo kv.Revision, ok bool) {
	if w.next <= r.from || w.previous && w.next <= r.bare {
		return nil, 0, false
	}
	span := w.keys.Span()
	rest := r.events[sort.Search(len(r.events), func(i int) bool { return r.events[i].revision >= w.next }):]
	earlier := 0 // number of events from revisions before the current one
	for i, e := range rest {
		if i > 0 && e.revision != rest[i-1].revision {
			earlier = len(events)
			if i >= joinEventsMax {
				return events, e.revision - 1, true
			}
		}
		switch {
		case e.omitted != nil && e.omitted.Overlaps(span):
			// The watcher advances up to the omitted revision. Once that is its next one, it must
			// read from the store.
			return events, e.revision - 1, e.revision > w.next
		case e.omitted == nil && span.Contains(e.key) && w.wants(e):
			bytesMax -= e.size()
			if bytesMax < 0 && earlier > 0 {
				return events[:earlier], e.revision - 1, true
			}
			events = append(events, e)
		}
	}
	return events, dispatched, true
}
