package etcdapi

import (
	"sort"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
)

// recent holds the hub's newest events, for watchers that are a little behind. The hub's mu guards it.
type recent struct {
	events  []*event // all of the revisions after from
	batches []batch  // of events, oldest first
	from    kv.Revision
	bare    kv.Revision // events up to it may lack their previous values
	bytes   int
	dropped int // bytes, since add last reported it
}

// batch is the events of one poll.
type batch struct {
	events, bytes int
	charge        *memory.Charge
}

// joinEventsMax bounds the events that one watcher looks through at a time: all others wait meanwhile.
const joinEventsMax = 10_000

// restart drops all events. The next ones follow a revision.
func (r *recent) restart(from kv.Revision) {
	for _, b := range r.batches {
		b.charge.Release()
	}
	*r = recent{from: from}
}

// add appends events, and drops the oldest ones beyond bytesMax, or all if the node has no memory
// for them. It reports true whenever another eighth of bytesMax has been dropped.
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
	if b.charge, err = m.node.TryTake(int64(b.bytes)); err != nil || m.crowded() {
		keep = 0
	}
	r.events, r.batches, r.bytes = append(r.events, events...), append(r.batches, b), r.bytes+b.bytes
	for r.bytes > keep {
		b := r.batches[0]
		b.charge.Release()
		r.from, r.bytes, r.dropped = r.events[b.events-1].revision, r.bytes-b.bytes, r.dropped+b.bytes
		clear(r.events[:b.events])
		r.events, r.batches = r.events[b.events:], r.batches[1:]
	}
	if r.dropped <= bytesMax/8 {
		return false
	}
	r.dropped = 0
	return true
}

// read returns a watcher's next events, and the revision up to which they are complete. They fit
// into bytesMax unless they are of one revision. It is false if its next revision is not here.
func (r *recent) read(w *watcher, dispatched kv.Revision, bytesMax int) (events []*event, upTo kv.Revision, ok bool) {
	if w.next <= r.from || w.previous && w.next <= r.bare {
		return nil, 0, false
	}
	span := w.keys.Span()
	rest := r.events[sort.Search(len(r.events), func(i int) bool { return r.events[i].revision >= w.next }):]
	earlier := 0 // events of the revisions before the one at hand
	for i, e := range rest {
		if i > 0 && e.revision != rest[i-1].revision {
			if earlier = len(events); i >= joinEventsMax {
				return events, e.revision - 1, true
			}
		}
		switch {
		case e.omitted != nil && e.omitted.Overlaps(span):
			return events, e.revision - 1, e.revision > w.next
		case e.omitted == nil && span.Contains(e.key) && w.wants(e):
			if bytesMax -= e.size(); bytesMax < 0 && earlier > 0 {
				return events[:earlier], e.revision - 1, true
			}
			events = append(events, e)
		}
	}
	return events, dispatched, true
}
