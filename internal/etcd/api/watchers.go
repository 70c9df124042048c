package api

import (
	"bytes"
	"cmp"
	"math/rand/v2"

	"github.com/kvd-db/kvd/kv"
)

// watcher is a single watch on a stream.
//
// A watcher is live while it is in the hub's index, and then receives events as the hub dispatches
// them. Otherwise it is behind, and the stream's fetcher reads the events that it has missed. A
// watcher without a stream represents a call that waits for its first event.
type watcher struct {
	id       int64
	stream   *watchStream
	keys     kv.Keys
	start    kv.Revision // the requested start revision; 0 if none
	previous bool        // include previous values in events
	fragment bool        // a revision may be split across messages
	progress bool        // send periodic progress notifications
	noPuts   bool
	noDelete bool

	woken   chan struct{} // closed to wake a waiting call
	release func()        // releases the watcher's memory charge

	// The following fields are owned by the stream's fetcher.
	past    bool // starts at a past revision, which may be compacted
	yielded int  // times yielded before reading a large revision
	needs   int  // size of the next message, if memory for it was unavailable; else 0
	timeout pageTimeout

	// The following fields are guarded by the hub's mu. While the watcher is behind, next is owned
	// by the stream's fetcher.
	next  kv.Revision // the first revision still to be delivered
	group *group      // nil while the watcher is behind
	gone  bool
	quiet bool // no events since the last periodic progress check
}

// wants reports whether an event is new to the watcher and passes its filters.
func (w *watcher) wants(e *event) bool {
	return e.revision >= w.next && !(e.deleted && w.noDelete) && !(!e.deleted && w.noPuts)
}

// choose returns the events that the watcher wants. In the common case that it wants all of them,
// the slice is not copied.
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

// group holds all live watchers of one key or range.
type group struct {
	keys     kv.Keys
	watchers map[*watcher]struct{}
	events   []*event // matching events of the batch being dispatched
}

// index finds the groups that watch a key.
type index struct {
	single map[string]*group
	ranges *node
	count  int // number of watchers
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

// node is a node of an interval tree of watched ranges. The tree is a treap ordered by range start.
// Each node stores the greatest range end in its subtree, so that a search for a key can skip
// subtrees.
type node struct {
	group       *group
	weight      uint64 // random priority, greater than those of the children
	last        kv.Key // the greatest range end in this subtree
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

// split divides a tree into the ranges that sort before k and the remaining ranges.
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

// join merges two trees. All ranges in later must sort after those in n.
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

// each calls f for the ranges that contain key. It skips a subtree whose ranges all end at or
// before key, and everything to the right of a range that starts after key.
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

// Watchers returns the number of watchers on the server's watch streams.
func (s *Server) Watchers() int {
	_, watchers, _ := s.hub.counts()
	return watchers
}
