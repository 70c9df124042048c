package conformance

import (
	"math"
	"strconv"
)

// addWithin adds to a counter, with bounds that it just meets or just misses.
func (p *program) addWithin() {
	s := pick(p, p.spaces[:]...)
	old := s.cell(counters[0], newest)
	n, _ := strconv.ParseInt(string(old.value), 10, 64) // a missing counter is 0
	bounds := pick(p, [][2]int64{{n, n}, {n, math.MaxInt64}, {math.MinInt64, n}, {n + 1, math.MaxInt64}, {math.MinInt64, n - 1}, {n + 1, n + 9}}...)
	c := call{Op: "add", Keyspace: s.name, Key: counters[0], Delta: pick[int64](p, -3, 5), If: "between", Min: bounds[0], Max: bounds[1]}
	if p.oneIn(3) {
		t := p.begin(0)
		if p.buffer(t, s, c); p.oneIn(2) { // the bounds outlast a later write
			p.buffer(t, s, p.someWrite(t.via, s, c.Key, true))
		}
		p.commit(t)
		p.cover(t.via, "bounds in a transaction")
		return
	}
	via := p.via(everyInterface...)
	c.TTL, c.Keep = pick[int64](p, 0, 0, hour), p.oneIn(4)
	if p.writeOne(via, s, c); old.meets(c) {
		p.cover(via, "within bounds")
	} else {
		p.cover(via, "out of bounds")
	}
}

// claim reads a key for update and writes it, with some priority. Neither changes any result.
func (p *program) claim() {
	t, s := p.begin(pick[int8](p, -1, 0, 1, 127)), pick(p, p.spaces[:]...)
	key := permitted(s, true, func() call { return call{Key: p.someKey(s)} }).Key
	t.at = p.now
	p.check(t.via, s, call{Op: "get", Keyspace: s.name, Keys: []data{key}, ForUpdate: true}, t)
	p.buffer(t, s, p.someWrite(t.via, s, key, true))
	p.commit(t)
	p.cover(t.via, "for update")
}
