package conformance

import (
	"cmp"
	"fmt"
	"slices"
)

// write makes a single write, which may deserve a refusal.
func (p *program) write() {
	via, s := p.via(everyInterface...), pick(p, p.spaces[:]...)
	c := p.someWrite(via, s, p.someKey(s), false)
	if p.oneIn(3) && (c.Op != "add" || native(via)) {
		if c = p.someCondition(s, c); via == viaCLI {
			c.TTL, c.Lease, c.Keep = 0, 0, false
		}
	}
	if p.writeOne(via, s, c); len(s.refusals(c, false)) == 0 && p.oneIn(3) {
		p.checkTTL(p.via(everyInterface...), s, c.Key)
	}
}

// addToExpiring adds to a counter that has a TTL, and reads its expiry time in one of the ways.
func (p *program) addToExpiring() {
	via, s := p.via(everyInterface...), pick(p, p.spaces[:]...)
	c := call{Op: "add", Keyspace: s.name, Key: counters[0], Delta: 1, NoTTL: p.oneIn(3)}
	p.put(s, c.Key, hour)
	p.writeOne(via, s, c)
	read := pick(p, call{Op: "get", Keys: []data{c.Key}}, call{Op: "get", Keys: []data{"a", c.Key}}, call{Op: "scan", Prefix: c.Key})
	read.Keyspace, read.Expiry = s.name, true
	p.check(via, s, read, nil)
	if c.NoTTL {
		p.cover(via, "addition without TTL")
	} else {
		p.cover(via, "addition that keeps the TTL")
	}
}

func (p *program) renew() {
	s := pick(p, p.spaces[:]...)
	p.writeOne(p.via(everyInterface...), s, call{Op: "renew", Keyspace: s.name, Key: p.someKey(s), TTL: 3 * hour})
}

func (p *program) deleteRange() {
	s := pick(p, p.spaces[:]...)
	p.writeOne(p.via(everyInterface...), s, p.someRangeDeletion(s))
}

func (p *program) someRangeDeletion(s *space) call {
	return permitted(s, true, func() call { return p.someRange(s, call{Op: "delete_range", Keyspace: s.name}) })
}

// put sets a key whatever the user's grants are.
func (p *program) put(s *space, key data, ttl int64) {
	c := call{Op: "put", Keyspace: s.name, Key: key, Value: p.someValue(key), TTL: ttl}
	p.apply(p.do(viaAdmin, c).Stamp, c)
}

// writeOne makes a write outside of a transaction, and checks its result.
func (p *program) writeOne(via string, s *space, c call) {
	kinds, old := s.refusals(c, true), s.cell(c.Key, newest)
	malformed := slices.Contains(kinds, "invalid") || slices.Contains(kinds, "limit")
	next, valid := old.after(c)
	if !valid {
		kinds = append(kinds, "invalid")
	}
	if !old.meets(c) {
		kinds = append(kinds, "expectation_failed")
	}
	if c.Op == "renew" && !old.exists {
		kinds = append(kinds, "key_not_found")
	}
	for _, l := range p.leases {
		if l.id == c.Lease && l.revoked {
			kinds = append(kinds, "no_lease")
		}
	}
	if stateless(via) && c.Op != "renew" && c.Idempotency == "" && !p.oneIn(3) {
		c.Idempotency = p.idempotencyKey()
	}
	c.Resend = len(kinds) == 0 && (c.Idempotency != "" || python(via)) && p.oneIn(3)
	r := p.do(via, c, kinds...)
	switch {
	case c.Idempotency == "":
	case malformed: // the idempotency key is still unused
		p.writeOne(via, s, call{Op: "add", Keyspace: s.name, Key: counters[0], Delta: 1, Idempotency: c.Idempotency})
	default:
		p.receipts = append(p.receipts, receipt{space: s, request: c, idempotency: c.Idempotency, stamp: r.Stamp, sum: r.Number})
	}
	if r.Err != ok {
		return
	}
	if c.Op == "add" {
		p.same("the sum", r.Number, string(next.value))
	}
	p.coverLease(via, c)
	p.apply(r.Stamp, c)
}

func (p *program) idempotencyKey() string { return fmt.Sprint(p.name, "-", p.handle()) }

// apply adds a commit to the model. stamp is 0 if the interface did not report it.
func (p *program) apply(stamp uint64, writes ...call) {
	before := p.now
	for _, s := range p.spaces {
		if s == nil {
			continue
		}
		for _, key := range s.keys {
			switch next := s.cell(key, newest, writes...); {
			case len(s.writesTo(key, writes)) == 0:
			case !next.exists && !s.cell(key, newest).exists:
				p.noteChange(place{s, key}, perhaps)
			default:
				if stamp == 0 {
					stamp = p.lastWrite(s, key).Version
				}
				if stamp <= before {
					p.failf("the write of %v has the timestamp %d, but an earlier commit has %d", key, stamp, before)
				}
				p.store(place{s, key}, next, stamp)
			}
		}
	}
}

func (p *program) store(at place, v cell, stamp uint64) {
	at.space.store(at.key, v, stamp)
	p.noteChange(at, surely)
	p.now = max(p.now, stamp)
}

// lastWrite asks the cluster for the newest version of a key, which may be a deletion.
func (p *program) lastWrite(s *space, key data) row {
	r := p.drivers[viaAdmin].do(call{Op: "history", Keyspace: s.name, Key: key, Limit: 1})
	if len(r.Rows) == 0 {
		panic(&finding{fmt.Sprintf("the history of %v is %v", key, r), r.is(transient...)})
	}
	return r.Rows[0]
}

func (p *program) checkTTL(via string, s *space, key data) {
	c, v := call{Op: "ttl", Keyspace: s.name, Key: key}, s.cell(key, newest)
	if !v.exists {
		p.do(via, c, "key_not_found")
		return
	}
	// The cluster may round the commit's timestamp up to the next millisecond.
	r := p.do(via, c)
	if r.Number != v.ends+1 {
		p.same("the expiry time", r.Number, v.ends)
	}
	// The TTLs differ by hours, so this tolerates any delay that a program survives.
	if want := max(v.ends-millis(p.now), 0); max(r.Left-want, want-r.Left) > hour/2 {
		p.same("the time left", r.Left, want)
	}
}

// audit compares a whole keyspace with the model.
func (p *program) audit(s *space) {
	c := call{Op: "scan", Keyspace: s.name}
	rows := s.read(c, newest)
	p.sameRows(p.do(viaAdmin, c).Rows, rows)
	for _, r := range rows {
		p.checkTTL(viaAdmin, s, r.Key)
	}
}

// read reads the present or the past outside of a transaction.
func (p *program) read() {
	s := pick(p, p.spaces[:]...)
	c := p.someRead(s, pick(p, "get", "get", "scan", "scan", "count", "list"))
	if p.oneIn(3) {
		c.At = p.someStamp(s)
	}
	c.Expiry = (c.Op == "get" || c.Op == "scan") && p.oneIn(2)
	p.check(p.via(everyInterface...), s, c, nil)
}

func (p *program) history() {
	s := pick(p, p.spaces[:]...)
	c := call{Op: "history", Keyspace: s.name, Key: p.someKey(s), At: pick(p, 0, p.someStamp(s))}
	if r := p.do(p.via(everyInterface...), c, s.refusals(c, false)...); r.Err == ok {
		// The manual does not say whether the deletion of a missing key is recorded.
		got := slices.DeleteFunc(r.Rows, func(v row) bool { return v.Deleted && !s.cell(c.Key, v.Version-1).exists })
		p.sameRows(got, s.history(c.Key, cmp.Or(c.At, newest)))
	}
}

// cursor is a read whose rows may be taken in several calls.
type cursor struct {
	via    string
	space  *space
	read   call
	in     *session // nil outside of a session
	writes []call   // the session's own writes that the read sees
	rows   []row    // all that the model expects
	taken  int
}

// check starts a read and compares its first rows with the model. in may be nil.
func (p *program) check(via string, s *space, c call, in *session) {
	k, at := &cursor{via: via, space: s, in: in}, cmp.Or(c.At, newest)
	if in != nil {
		if c.Session, at = in.id, in.at; !stateless(via) {
			k.writes = in.writes
		}
	}
	if kinds := s.refusals(c, false); len(kinds) > 0 {
		c.Limit = 0 // a scan is denied only when it reaches a partition with a forbidden part
		p.do(via, c, kinds...)
		return
	}
	if (c.Op == "scan" || c.Op == "list") && via != viaCLI {
		c.Handle, c.Take = p.handle(), pick(p, 0, 0, 1, 1, 2, 3)
	}
	if k.read, k.rows = c, s.read(c, at, k.writes...); c.Op == "count" {
		p.same("the count", p.do(via, c).Number, len(k.rows))
		return
	}
	if in != nil {
		in.cursors = append(in.cursors, k)
	}
	p.advance(k, c)
}

// advance takes rows from a cursor, which stays open unless it has reached its end.
func (p *program) advance(k *cursor, c call) {
	p.cursors = slices.DeleteFunc(p.cursors, func(other *cursor) bool { return other == k })
	kinds := []string{ok}
	if k.space.dropped { // the client may still have rows of the old keyspace
		if kinds = append(kinds, p.gone()...); k.read.ranged() && !native(k.via) {
			kinds = append(kinds, "invalid") // the page token
		}
	}
	r, want := p.do(k.via, c, kinds...), slices.Clone(first(k.rows[k.taken:], c.Take))
	if r.Err != ok {
		p.sameRows(r.Rows, want[:min(len(want), len(r.Rows))])
		return
	}
	if python(k.via) && c.Op == "get" && (c.Session != 0 || len(c.Keys) > 1 && !c.Expiry) {
		want = withoutVersions(want)
	}
	p.sameRows(r.Rows, want)
	if slices.ContainsFunc(want, func(r row) bool { return r.Expires != 0 }) {
		p.cover(k.via, k.read.Op+" with expiry")
	}
	k.taken += len(want)
	ended := c.Take == 0 || len(want) < c.Take
	if !ended {
		p.cursors = append(p.cursors, k)
	}
	if k.in != nil {
		k.in.noteRead(k, ended && (k.read.Limit == 0 || k.taken < k.read.Limit))
	}
}

func withoutVersions(rows []row) []row {
	rows = slices.Clone(rows)
	for i := range rows {
		rows[i].Version = 0
	}
	return rows
}

// iterate continues or abandons an iterator.
func (p *program) iterate() {
	if len(p.cursors) == 0 {
		return
	}
	i := p.random.IntN(len(p.cursors))
	if k := p.cursors[i]; p.oneIn(2) {
		p.advance(k, call{Op: "next", Handle: k.read.Handle, Take: pick(p, 0, 1, 2)})
	} else {
		p.do(k.via, call{Op: "abandon", Handle: k.read.Handle})
		p.cursors = slices.Delete(p.cursors, i, i+1)
	}
}
