package conformance

import (
	"math"
	"strconv"
)

// guard commits a check or a conditional write, together with a write of another key that may lie in
// another keyspace. The transaction reads nothing, so the condition alone decides its result.
func (p *program) guard() {
	t, s, other := p.begin(0), pick(p, p.spaces[:]...), pick(p, p.spaces[:]...)
	c := call{Op: pick(p, "check", "check", "put", "delete", "add"), Keyspace: s.name, Key: counters[0]}
	switch c.Op {
	case "check": // a read grant is enough
		c.Key = permitted(s, false, func() call { return call{Key: pick(p, c.Key, p.someKey(s))} }).Key
	case "put":
		c.Value = p.someValue(c.Key)
	case "add":
		c.Delta, c.TTL = 1, hour
	}
	if c = p.someCondition(s, c); c.Op == "check" && c.Key == counters[0] && p.oneIn(3) {
		n, _ := strconv.ParseInt(string(s.cell(c.Key, newest).value), 10, 64) // a missing counter is 0
		c.If, c.Min, c.Max = "between", n+pick[int64](p, 0, 1), math.MaxInt64
	}
	met := s.cell(c.Key, newest).meets(c)
	p.buffer(t, s, c)
	p.buffer(t, other, permitted(other, true, func() call { return p.someWrite(t.via, other, p.someKey(other), true) }))
	p.commit(t)
	p.cover(t.via, "conditional "+c.Op)
	p.cover(t.via, "condition "+c.If)
	p.cover(t.via, map[bool]string{true: "met condition", false: "unmet condition"}[met])
}
