package conformance

import (
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/client"
)

// create creates one of the program's keyspaces, and writes some keys to it.
func (p *program) create(i int) {
	s := &space{name: fmt.Sprint(p.name, "-", i), keys: p.someKeys(), versions: map[data][]cell{}, restricted: p.login.token != "" && i == 0}
	layout := pick(p, "one range", "three ranges", "three ranges", "hash", "hash")
	scheme := map[string]client.Scheme{
		"one range": client.ByRange(), "three ranges": client.ByRange([]byte("a/2"), []byte("m")), "hash": client.ByHash(3),
	}[layout]
	p.log = append(p.log, fmt.Sprintf("     create %s: %s, restricted=%v", s.name, layout, s.restricted))
	p.must(p.admin.Admin().CreateKeyspace(p.ctx, s.name, scheme))
	if p.spaces[i] = s; s.restricted {
		p.grant(client.VerbRead, s.name, "m")
		p.grant(client.VerbWrite, s.name, "a")
	} else {
		p.grant(client.VerbWrite, s.name, "")
	}
	for _, key := range s.keys {
		if key == counters[0] || !p.oneIn(3) {
			p.put(s, key, pick[int64](p, 0, 2*hour))
		}
	}
}

// gone returns the errors for a keyspace that was dropped. Its grants were dropped with it.
func (p *program) gone() []string {
	if p.login.token != "" {
		return []string{"not_found", "denied"}
	}
	return []string{"not_found"}
}

// recreate replaces a keyspace with a new one of the same name, and then uses everything that still
// refers to the old one.
func (p *program) recreate() {
	i := p.random.IntN(len(p.spaces))
	old := p.spaces[i]
	p.audit(old)
	p.log = append(p.log, "     drop "+old.name)
	began := time.Now()
	if p.must(p.admin.Admin().DropKeyspace(p.ctx, old.name)); time.Since(began) >= 3*time.Second {
		p.doubtf("the drop may have stopped waiting for its partitions")
	}
	if old.dropped = true; p.oneIn(2) {
		p.do(p.via(everyInterface...), call{Op: "put", Keyspace: old.name, Key: "a"}, p.gone()...)
	}
	p.create(i)

	for _, k := range slices.Clone(p.cursors) {
		if k.space == old {
			p.advance(k, call{Op: "next", Handle: k.read.Handle})
		}
	}
	for _, t := range p.sessions {
		if t != nil {
			p.outlive(t, old)
		}
	}
	for _, r := range p.receipts {
		if r.token != "" {
			p.checkOutcome(r)
		}
	}
	if w := p.watcher; w != nil && w.space == old {
		p.checkWatchFails(w, p.spaces[i])
		p.watcher = nil
	}
	stale := func(at position) bool { return at.space == old }
	if k := slices.IndexFunc(p.positions, stale); k >= 0 {
		p.checkWatchFails(p.newWatcher(p.positions[k]), p.spaces[i])
	}
	p.positions = slices.DeleteFunc(p.positions, stale)
	p.meet(viaGo, p.spaces[i])
	p.meet(viaCLI, p.spaces[i])
	p.readBefore(old)
}

// readBefore reads and watches the name of a dropped keyspace at one of its timestamps, at which the
// new keyspace would seem to be empty.
func (p *program) readBefore(old *space) {
	c := permitted(old, false, func() call { return p.someRead(old, pick(p, "get", "scan", "count", "list")) })
	c.At = p.someStamp(old)
	p.do(p.via(everyInterface...), c, p.gone()...)
	w := p.newWatcher(position{space: old, prefix: counters[0]})
	w.next.At = c.At
	p.checkWatchFails(w, p.spaceOf(c))
}

// meet makes the first calls to a new keyspace with a client that may know its predecessor. The manual
// promises that these succeed, whereas some other calls may fail once.
func (p *program) meet(via string, s *space) {
	if p.oneIn(2) {
		p.check(via, s, permitted(s, false, func() call { return p.someRead(s, pick(p, "get", "scan", "count")) }), nil)
	} else {
		p.writeOne(via, s, p.someWrite(via, s, p.someKey(s), false))
	}
	p.check(via, s, call{Op: "get", Keyspace: s.name, Keys: counters[:1], Everywhere: true}, nil)
}

// outlive ends a session that was open while a keyspace was replaced.
func (p *program) outlive(t *session, old *space) {
	if t.hasRead(old) || t.home == old || t.readOnly && len(t.cursors) > 0 {
		if t.readOnly || p.oneIn(2) {
			p.check(t.via, old, permitted(old, false, func() call { return p.someRead(old, pick(p, "get", "scan")) }), t)
		}
		write := call{Op: "put", Session: t.id, Keyspace: pick(p, p.spaces[:]...).name, Key: counters[0], Value: "0"}
		if !t.readOnly && p.do(t.via, write, append(p.gone(), ok)...).Err == ok {
			p.do(t.via, call{Op: "commit", Session: t.id}, append(p.gone(), "conflict", "expectation_failed")...)
			p.cover(viaAdmin, "commit after drop")
		}
	}
	p.end(t)
}

// catalog creates a keyspace through one interface, and lists it through another.
func (p *program) catalog() {
	c := call{Op: "create_keyspace", Name: fmt.Sprint(p.name, "-new-", p.handle()), Key: "m\xff", Buckets: pick(p, 0, 2)}
	var want []row
	if p.login.token != "" {
		p.do(p.via(everyInterface...), c, "denied")
	} else {
		p.do(p.via(everyInterface...), c)
		defer func() { _ = p.admin.Admin().DropKeyspace(p.ctx, c.Name) }() // at worst, it ends with the cluster
		p.do(p.via(everyInterface...), c, "exists")
		t, err := p.admin.Admin().Topology(p.ctx, c.Name)
		p.must(err)
		p.same("the number of partitions", len(t.Partitions), 2)
		want = []row{{Key: data(c.Name), Value: map[int]data{0: "range", 2: "hash"}[c.Buckets], Version: uint64(t.Keyspaces[0].ID)}}
	}
	all := p.do(p.via(everyInterface...), call{Op: "keyspaces"}).Rows
	p.sameRows(slices.DeleteFunc(all, func(r row) bool { return r.Key != data(c.Name) && r.Key[0] != '_' }), want)
}
