package conformance

import (
	"fmt"
	"slices"
	"strings"
)

// counters are keys that only ever hold integers.
var counters = []data{"a#", "z#"}

// otherKeys are the keys of which each keyspace uses a few, so that calls often meet.
var otherKeys = []data{
	"\x00", "-1", "0x61", "@a", "a", "a\x00", "a\n\"'\\", "a/", "a/1", "a/2", "a/b/c", "a//../ %2F+?&é", "a\xff", "a\xff\xff",
	"m", "m/1", "m/\x80", "z", "\xff", data(strings.Repeat("a", keyBytesMax)), data(strings.Repeat("\xff", keyBytesMax)),
}

const hour = 3600_000

func pick[T any](p *program, from ...T) T { return from[p.random.IntN(len(from))] }

func (p *program) oneIn(n int) bool { return p.random.IntN(n) == 0 }

func (p *program) someKeys() []data {
	keys := slices.Clone(counters)
	for _, i := range p.random.Perm(len(otherKeys))[:8] {
		keys = append(keys, otherKeys[i])
	}
	slices.Sort(keys)
	return keys
}

func (p *program) someKey(s *space) data {
	if p.oneIn(25) {
		return pick(p, "", data(strings.Repeat("a", keyBytesMax+1)))
	}
	return pick(p, s.keys...)
}

func (p *program) someValue(key data) data {
	n := data(fmt.Sprint(p.random.IntN(2000) - 1000))
	switch {
	case slices.Contains(counters, key):
		return n
	case p.oneIn(40):
		return data(strings.Repeat("v", 40_000)) + n
	}
	return pick(p, n, "v"+n, "", "\x00\xff"+n, " é\r\n\""+n, "null")
}

// someRange gives a call a prefix or bounds. The bounds are never equal or inverted.
func (p *program) someRange(s *space, c call) call {
	a, b := pick(p, s.keys...), pick(p, s.keys...)
	switch form := p.random.IntN(7); {
	case form == 0:
	case form == 1:
		c.Start = a
	case form == 2:
		c.End = a
	case form <= 4 && a != b:
		c.Start, c.End = min(a, b), max(a, b)
	default:
		c.Prefix = pick(p, "a", a, a[:1], a[:min(2, len(a))])
	}
	return c
}

func (p *program) someRead(s *space, op string) call {
	c := call{Op: op, Keyspace: s.name}
	switch op {
	case "get":
		for range pick(p, 1, 1, 3) {
			c.Keys = append(c.Keys, p.someKey(s))
		}
		return c
	case "count":
		return p.someRange(s, c)
	case "list":
		c.Prefix = pick[data](p, "", "a", "a/", "m/")
	default:
		c = p.someRange(s, c)
	}
	c.Limit, c.Reverse, c.KeysOnly = pick(p, 0, 0, 0, 1, 3), p.oneIn(3), p.oneIn(5)
	return c
}

// someWrite returns a write of a key, with options that the interface has. Its TTL outlasts the
// program.
func (p *program) someWrite(via string, s *space, key data, inTransaction bool) call {
	c := call{Op: pick(p, "put", "put", "put", "put", "delete"), Keyspace: s.name, Key: key}
	if slices.Contains(counters, key) && !p.oneIn(3) || !inTransaction && p.oneIn(12) {
		c.Op, c.Delta = "add", pick[int64](p, 1, 0, -7, 1<<53+1)
	}
	if c.Op == "put" {
		c.Value = p.someValue(key)
	}
	if c.Op == "delete" || p.oneIn(4) {
		return c
	}
	if c.NoTTL = c.Op == "add" && p.oneIn(4); c.NoTTL {
		return c
	}
	c.TTL, c.Keep = pick[int64](p, 0, 0, hour, 5*hour, 48*hour), !p.oneIn(3)
	if len(p.leases) > 0 && p.oneIn(3) && (c.Op == "put" || native(via) || inTransaction) {
		if l := pick(p, p.leases...); !l.revoked || !inTransaction {
			c.Lease = l.id
		}
	}
	return c
}

// someCondition gives a write a condition on the current version of its key, or on an earlier one.
func (p *program) someCondition(s *space, c call) call {
	v := s.cell(c.Key, pick(p, newest, newest, p.someStamp(s)))
	switch c.If = pick(p, "absent", "exists", "version", "value"); c.If {
	case "version":
		c.IfVersion = max(v.version, s.stamps[0])
	case "value":
		c.IfValue = v.value
	}
	return c
}

// someStamp returns the timestamp of a commit to a keyspace.
func (p *program) someStamp(s *space) uint64 { return pick(p, s.stamps...) }

// permitted generates calls until one deserves no refusal.
func permitted(s *space, writes bool, generate func() call) call {
	for {
		if c := generate(); len(s.refusals(c, writes)) == 0 {
			return c
		}
	}
}
