package etcdapi

import (
	"bytes"
	"cmp"
	"math/rand/v2"

	"github.com/kvd-db/kvd/kv"
)

// watcher is one watch of one stream.
//
// It is live while the hub knows it: then it gets what it watches as soon as the hub has it. Else it is behind, and the stream reads
// for it what it has missed. A watcher without a stream is a call that waits for its first event.
type watcher struct {
	id       int64
	stream   *watchStream
	keys     kv.Keys
	start    kv.Revision // that the client asked for; 0: none
	previous bool        // events have what was there before
	fragment bool        // a revision may be told in parts
	progress bool        // the client wants to hear of revisions without events
	noPuts   bool
	noDelete bool

	woken   chan struct{} // of a call that waits
	release func()        // gives back the watcher's own memory

	// These belong to the stream's fetcher.
	past    bool // it begins with what may be compacted
	yielded int  // turns, before a large revision
	needs   int  // bytes of its next message, for which there was no memory; 0: not known

	// Guarded by the hub's mu. While it is behind, next belongs to the stream's fetcher.
	next  kv.Revision // the first one that the client has not heard of
	group *group      // nil: it is behind
	gone  bool
	quiet bool // nothing was said since the last round of progress
}

// wants reports whether an event passes the filters.
func (w *watcher) wants(e *event) bool {
	return e.revision >= w.next && !(e.deleted && w.noDelete) && !(!e.deleted && w.noPuts)
}

// choose is those of the events that the watcher gets. Most often it is all of them, and nothing is copied.
func (w *watcher) choose(events []*event) []*event {
	for i, e := range events {
		if w.wants(e) {
			continue
		}
		chosen := append([]*event(nil), events[:i]...)
		for _, e := range events[i+1:] {
			if w.wants(e) {
				chosen = append(chosen, e)
			}
		}
		return chosen
	}
	return events
}

// group is all live watchers of the same keys.
type group struct {
	keys     kv.Keys
	watchers map[*watcher]struct{}
	events   []*event // of the answer that is being spread
}

// index finds the groups that watch a key.
type index struct {
	single map[string]*group
	ranges *node
	count  int // watchers
}

func (x *index) add(w *watcher) {
	g := x.find(w.keys)
	if g == nil {
		g = &group{keys: w.keys, watchers: map[*watcher]struct{}{}}
		if len(w.keys.End) == 0 {
			if x.single == nil {
				x.single = map[string]*group{}
			}
			x.single[string(w.keys.Key)] = g
		} else {
			before, after := x.ranges.split(w.keys)
			x.ranges = before.join((&node{group: g, weight: rand.Uint64()}).updateLast()).join(after)
		}
	}
	w.group = g
	g.watchers[w] = struct{}{}
	x.count++
}

func (x *index) remove(w *watcher) {
	g := w.group
	if g == nil {
		return
	}
	w.group = nil
	delete(g.watchers, w)
	x.count--
	switch {
	case len(g.watchers) > 0:
	case len(g.keys.End) == 0:
		delete(x.single, string(g.keys.Key))
	default:
		x.ranges = x.ranges.without(g.keys)
	}
}

func (x *index) find(k kv.Keys) *group {
	if len(k.End) == 0 {
		return x.single[string(k.Key)]
	}
	for n := x.ranges; n != nil; {
		switch c := compareKeys(k, n.group.keys); {
		case c == 0:
			return n.group
		case c < 0:
			n = n.left
		default:
			n = n.right
		}
	}
	return nil
}

// each calls f for each group that watches a key.
func (x *index) each(key kv.Key, f func(*group)) {
	if g := x.single[string(key)]; g != nil {
		f(g)
	}
	x.ranges.each(key, f)
}

// node is one range in a tree that is ordered by where ranges begin, and balanced by chance: a treap. Each node knows where the
// last range below it ends, so those around a key are found without looking at all.
type node struct {
	group       *group
	weight      uint64 // larger than those below
	last        kv.Key // the end of the range that ends last, here and below
	left, right *node
}

func compareKeys(a, b kv.Keys) int {
	return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.End, b.End))
}

func (n *node) updateLast() *node {
	n.last = n.group.keys.End
	for _, below := range [...]*node{n.left, n.right} {
		if below != nil && bytes.Compare(below.last, n.last) > 0 {
			n.last = below.last
		}
	}
	return n
}

// split takes a tree apart into the ranges before some keys, and the others.
func (n *node) split(k kv.Keys) (before, after *node) {
	if n == nil {
		return nil, nil
	}
	if compareKeys(n.group.keys, k) < 0 {
		n.right, after = n.right.split(k)
		return n.updateLast(), after
	}
	before, n.left = n.left.split(k)
	return before, n.updateLast()
}

// join puts two trees together; all ranges of the other one come later.
func (n *node) join(later *node) *node {
	switch {
	case n == nil:
		return later
	case later == nil:
		return n
	case n.weight > later.weight:
		n.right = n.right.join(later)
		return n.updateLast()
	}
	later.left = n.join(later.left)
	return later.updateLast()
}

func (n *node) without(k kv.Keys) *node {
	if n == nil {
		return nil
	}
	switch c := compareKeys(k, n.group.keys); {
	case c == 0:
		return n.left.join(n.right)
	case c < 0:
		n.left = n.left.without(k)
	default:
		n.right = n.right.without(k)
	}
	return n.updateLast()
}

func (n *node) each(key kv.Key, f func(*group)) {
	if n == nil || bytes.Compare(n.last, key) <= 0 {
		return
	}
	n.left.each(key, f)
	if bytes.Compare(n.group.keys.Key, key) > 0 {
		return
	}
	if bytes.Compare(key, n.group.keys.End) < 0 {
		f(n.group)
	}
	n.right.each(key, f)
}
