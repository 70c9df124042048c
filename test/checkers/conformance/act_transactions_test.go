package conformance

import (
	"slices"
)

// session is an open transaction or snapshot.
type session struct {
	id       int
	via      string
	managed  bool
	readOnly bool
	home     *space // the keyspace in which a snapshot was opened, if the interface has one
	at       uint64 // the state that it reads; 0 until the first read
	writes   []call
	retried  []call // the writes of the previous attempt
	losses   int
	cursors  []*cursor
	read     footprint
	changed  footprint // by others, since the first read
}

// mayClaim reports whether the transaction may have claimed the key of another one's write, which then
// has to yield. The Go client claims what the last attempt wrote, and the contended keys that it reads.
func (t *session) mayClaim(s *space, w call) bool {
	return native(t.via) && t.at != 0 && slices.ContainsFunc(s.keys, func(key data) bool {
		read := func(k *cursor) bool { return k.space == s && !k.read.ranged() && k.read.covers(key) }
		return w.covers(key) && (len(s.writesTo(key, t.retried)) > 0 || slices.ContainsFunc(t.cursors, read))
	})
}

func (t *session) restart() {
	t.retried = t.writes
	t.at, t.writes, t.cursors, t.read, t.changed = 0, nil, nil, footprint{}, footprint{}
}

// noteRead records what a cursor has read: its whole range, or else the part up to its last row.
func (t *session) noteRead(k *cursor, whole bool) {
	for _, key := range k.space.keys {
		if k.read.Peek || !k.read.covers(key) {
			continue
		}
		if !whole {
			if last := k.rows[k.taken-1].Key; key != last && key < last == k.read.Reverse {
				continue
			}
		}
		if slices.ContainsFunc(k.space.writesTo(key, k.writes), func(w call) bool { return w.Op != "add" }) {
			t.read.note(place{k.space, key}, perhaps)
		} else {
			t.read.note(place{k.space, key}, surely)
		}
	}
}

// hasRead reports whether the session depends on the contents of a keyspace.
func (t *session) hasRead(s *space) bool {
	return slices.ContainsFunc(t.cursors, func(k *cursor) bool {
		return k.space == s && !k.read.Peek && (k.read.ranged() || len(k.writes) == 0)
	})
}

func (p *program) noteChange(at place, c certainty) {
	for _, t := range p.sessions {
		if t != nil && t.at != 0 {
			t.changed.note(at, c)
		}
	}
}

func (p *program) begin(priority int8) *session {
	t := &session{id: p.handle(), via: p.via(everyInterface...)}
	t.managed = (t.via == viaGo || python(t.via)) && p.oneIn(2)
	t.restart()
	p.do(t.via, call{Op: "begin", Session: t.id, Keyspace: pick(p, p.spaces[:]...).name, Managed: t.managed, Priority: priority})
	return t
}

// end releases a session, and rolls it back unless it has committed.
func (p *program) end(t *session) {
	p.forgetCursors(t)
	p.do(t.via, call{Op: "end", Session: t.id})
	if i := slices.Index(p.sessions[:], t); i >= 0 {
		p.sessions[i] = nil
	}
}

// forgetCursors leaves a session's iterators open for ever, and reports whether there were any.
func (p *program) forgetCursors(t *session) bool {
	n := len(p.cursors)
	p.cursors = slices.DeleteFunc(p.cursors, func(k *cursor) bool { return k.in == t })
	return len(p.cursors) < n
}

// transact advances one of the two transactions by one step.
func (p *program) transact() {
	i, s := p.random.IntN(2), pick(p, p.spaces[:]...)
	if p.sessions[i] == nil {
		p.sessions[i] = p.begin(0)
	}
	switch t, n := p.sessions[i], p.random.IntN(30); {
	case n < 9 || t.at == 0 && n < 24:
		p.readIn(t, s)
	case n == 9:
		p.end(t)
	case n >= 20:
		p.writeIn(t, s)
	default:
		if len(t.writes) == 0 {
			p.writeIn(t, s)
		}
		if p.sessions[1-i] != nil {
			p.cover(viaAdmin, "two transactions")
		}
		p.interfere(t)
		p.commit(t)
	}
}

// interfere often writes a key in a range that a transaction has begun to read. The key may lie on
// either side of the last row that was taken.
func (p *program) interfere(t *session) {
	if len(t.cursors) == 0 {
		return
	}
	if i := slices.IndexFunc(p.cursors, func(k *cursor) bool { return k.in == t }); i >= 0 && !p.oneIn(3) {
		open := p.cursors[i]
		p.put(open.space, pick(p, open.rows[:open.taken]...).Key, 0)
		return
	}
	k := pick(p, t.cursors...)
	keys := slices.DeleteFunc(slices.Clone(k.space.keys), func(key data) bool { return !k.read.covers(key) })
	if len(keys) > 0 && p.oneIn(2) {
		p.put(k.space, pick(p, keys...), 0)
	}
}

func (p *program) readIn(t *session, s *space) {
	op := pick(p, "get", "scan", "scan")
	c := p.someRead(s, op)
	if t.at == 0 { // the read that fixes the state must reach the cluster
		if t.at = p.now; len(t.writes) > 0 {
			op = "scan"
		}
		c = permitted(s, false, func() call { return p.someRead(s, op) })
	} else if (t.via == viaCLI || c.ranged()) && len(s.refusals(c, false)) > 0 {
		return // such a call may have read some keys before it is refused
	} else if !stateless(t.via) && slices.ContainsFunc(c.Keys, func(key data) bool {
		return len(s.refusals(call{Key: key}, false)) > 0 && len(s.writesTo(key, t.writes)) > 0
	}) {
		return // the client may answer from its own writes, so that no node sees the key
	}
	c.Peek = !t.readOnly && p.oneIn(6)
	p.check(t.via, s, c, t)
}

func (p *program) writeIn(t *session, s *space) {
	c := permitted(s, true, func() call { return p.someWrite(t.via, s, p.someKey(s), true) })
	switch {
	case t.via != viaCLI && p.oneIn(8):
		c = p.someRangeDeletion(s)
	case len(s.writesTo(c.Key, t.writes)) == 0 && p.oneIn(5):
		c = p.someCondition(s, pick(p, c, c, call{Op: "check", Keyspace: s.name, Key: c.Key}))
	case s.restricted && p.oneIn(10):
		c = call{Op: "put", Keyspace: s.name, Key: counters[1], Value: "0"} // the commit will be denied
	}
	p.buffer(t, s, c)
}

// buffer makes a write in a transaction.
func (p *program) buffer(t *session, s *space, c call) {
	c.Session = t.id
	p.do(t.via, c)
	p.coverLease(t.via, c)
	t.writes = append(t.writes, c)
	for _, key := range s.keys {
		switch {
		case !c.covers(key):
		case c.Op == "delete_range":
			t.read.note(place{s, key}, surely)
		case c.If != "":
			t.read.note(place{s, key}, perhaps)
		}
	}
}

func (p *program) spaceOf(c call) *space {
	return p.spaces[slices.IndexFunc(p.spaces[:], func(s *space) bool { return s.name == c.Keyspace })]
}

// verdicts returns the results that the commit of a transaction may have.
func (p *program) verdicts(t *session) (kinds []string) {
	var possible []string
	for _, w := range t.writes {
		s := p.spaceOf(w)
		kinds = append(kinds, s.refusals(w, w.Op != "check")...)
		claimed := slices.ContainsFunc(s.keys, func(key data) bool { return w.covers(key) && len(s.writesTo(key, p.claimed)) > 0 })
		if claimed || slices.ContainsFunc(p.sessions[:], func(other *session) bool { return other != nil && other != t && other.mayClaim(s, w) }) {
			possible = append(possible, "conflict")
		}
		if !s.cell(w.Key, newest).meets(w) {
			kinds = append(kinds, "expectation_failed")
		} else if t.at != 0 && !s.cell(w.Key, t.at).meets(w) {
			possible = append(possible, "expectation_failed")
		}
	}
	switch t.read.conflicts(t.changed) {
	case surely:
		kinds = append(kinds, "conflict")
	case perhaps:
		possible = append(possible, "conflict")
	}
	if len(kinds) == 0 {
		kinds = []string{ok}
	}
	return append(kinds, possible...)
}

// commit commits a transaction that has writes, and retries it as its interface does.
func (p *program) commit(t *session) {
	if !slices.ContainsFunc(t.writes, func(w call) bool { return !w.ranged() && w.Op != "check" }) {
		// A transaction that only checks or deletes empty ranges is read-only, and commits in the past.
		s := p.spaceOf(t.writes[0])
		p.buffer(t, s, call{Op: "add", Keyspace: s.name, Key: counters[0], Delta: 1})
	}
	if p.forgetCursors(t) {
		p.cover(t.via, "scan open at commit")
	}
	c, kinds := call{Op: "commit", Session: t.id}, p.verdicts(t)
	certain := slices.Equal(kinds, []string{ok})
	if certain && !t.managed && !python(t.via) && p.oneIn(12) {
		p.giveUp(t.via, c, t.writes...)
		p.end(t)
		return
	}
	if stateless(t.via) && p.oneIn(2) {
		c.Idempotency = p.idempotencyKey()
	}
	c.Resend = certain && (c.Idempotency != "" || python(t.via)) && p.oneIn(3)
	switch r := p.do(t.via, c, kinds...); {
	case r.Err == ok:
		p.apply(r.Stamp, t.writes...)
	case r.Err == "conflict" && t.managed: // the client has called the function again
		p.cover(t.via, "forced retry")
		writes := t.writes
		if t.losses++; t.losses >= 2 {
			p.claimed = append(p.claimed, writes...)
		}
		t.restart()
		for _, w := range writes[:p.random.IntN(len(writes)+1)] {
			p.buffer(t, p.spaceOf(w), w)
		}
		return
	case r.Err == "conflict" && t.via == viaCLI && p.replay(t):
		p.commit(t)
		return
	}
	p.end(t)
}

// replay runs kvcli's retry, which succeeds only if all reads return what they did before.
func (p *program) replay(t *session) bool {
	p.cover(t.via, "forced retry")
	want := ok
	for _, k := range t.cursors {
		if !k.read.Peek && !slices.Equal(withoutVersions(k.rows), withoutVersions(k.space.read(k.read, newest, k.writes...))) {
			want = "expectation_failed"
		}
	}
	t.at, t.changed = p.now, footprint{}
	return p.do(t.via, call{Op: "retry", Session: t.id}, want).Err == ok
}

// rewrite writes one key several times in one commit.
func (p *program) rewrite() {
	s := pick(p, p.spaces[:]...)
	p.rewriteKey(s, permitted(s, true, func() call { return call{Key: pick(p, counters[0], p.someKey(s))} }).Key, p.oneIn(3))
}

// linger rewrites keys that have a TTL, and leaves them alone until the cluster has deleted an expired
// key. Other keys are overwritten too soon for a wrong expiry to show.
func (p *program) linger() {
	for _, s := range p.spaces {
		for _, key := range counters {
			if len(s.refusals(call{Key: key}, true)) == 0 {
				p.put(s, key, hour)
				p.rewriteKey(s, key, true)
			}
		}
	}
	p.expire()
}

// rewriteKey commits several writes of a key. With keep, all that can do so keep its TTL.
func (p *program) rewriteKey(s *space, key data, keep bool) {
	t := p.begin(0)
	for range 2 + p.random.IntN(2) {
		c := p.someWrite(t.via, s, key, true)
		c.Keep = c.Keep || keep && (c.Op == "put" || c.Op == "add" && !c.NoTTL)
		if c.Keep && s.cell(key, newest, t.writes...).expires() && p.oneIn(2) {
			c.TTL = 1 // it does not apply, and the key soon vanishes if it does
		}
		p.buffer(t, s, c)
	}
	p.commit(t)
	p.checkTTL(p.via(everyInterface...), s, key)
	p.cover(t.via, "repeated write")
}

// snapshot opens a snapshot, reads from it or closes it.
func (p *program) snapshot() {
	t, s := p.sessions[2], pick(p, p.spaces[:]...)
	if t == nil {
		t = &session{id: p.handle(), via: p.via(everyInterface...), readOnly: true}
		t.restart()
		if t.at, p.sessions[2] = p.now, t; t.via != viaCLI {
			t.home = s
		}
		p.do(t.via, call{Op: "snapshot", Session: t.id, Keyspace: s.name})
		if p.oneIn(2) {
			return
		}
	}
	if p.readIn(t, s); p.oneIn(4) {
		p.end(t)
	}
}
