package conformance

import "slices"

// listInTransaction fixes a transaction's state with Tx.Timestamp, lets another client write, and lists
// a level of that state with the transaction's own writes.
func (p *program) listInTransaction() {
	s, t := pick(p, p.spaces[:]...), &session{id: p.handle(), via: viaGo}
	t.restart()
	p.do(viaGo, call{Op: "begin", Session: t.id, Keyspace: s.name})
	stamp := call{Op: "timestamp", Session: t.id, Keyspace: s.name}
	if t.at = p.do(viaGo, stamp).Stamp; t.at < p.now {
		p.failf("the transaction reads at %d, before the commit at %d", t.at, p.now)
	}
	changed := pick(p, s.keys...)
	p.put(s, changed, 0)
	t.changed.note(place{s, changed}, surely)
	for range 1 + p.random.IntN(3) {
		p.writeIn(t, s)
	}

	c := permitted(s, false, func() call { return p.someRead(s, "list") })
	c.Session, c.Handle = t.id, p.handle()
	entries := s.read(c, t.at, t.writes...)
	p.sameRows(p.do(viaGo, c).Rows, entries)
	p.same("the timestamp", p.do(viaGo, stamp).Stamp, t.at)

	// A listing reads as much as a scan that stops at the first key of its last entry.
	k, whole := &cursor{space: s, read: c, writes: t.writes}, c.Limit == 0 || len(entries) < c.Limit
	if k.read.Op, k.read.Limit = "scan", 0; !whole {
		last := entries[c.Limit-1]
		k.rows = s.read(k.read, t.at, t.writes...)
		k.taken = 1 + slices.IndexFunc(k.rows, func(r row) bool {
			return r.Key == last.Key || last.IsPrefix && call{Op: "scan", Prefix: last.Key}.covers(r.Key)
		})
	}
	t.noteRead(k, whole)
	switch kinds := p.verdicts(t); {
	case slices.Equal(kinds, []string{"conflict"}):
		p.cover(viaGo, "conflict of a listing")
	case slices.Equal(kinds, []string{ok}):
		p.cover(viaGo, "commit of a listing")
	}
	p.commit(t)
}
