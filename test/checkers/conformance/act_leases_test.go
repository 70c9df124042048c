package conformance

import (
	"slices"
	"time"
)

// leaseTTL outlasts a program, so a lease ends only if it is revoked.
const leaseTTL = 2 * programTimeout

// programTimeout is less than the time for which a commit token is valid.
const programTimeout = 9 * time.Minute

type lease struct {
	id      int64
	via     string
	revoked bool
}

func (p *program) coverLease(via string, c call) {
	if slices.ContainsFunc(p.leases, func(l *lease) bool { return l.id == c.Lease && l.via != via }) {
		p.cover(via, "foreign lease")
	}
}

// lease grants a lease, and revokes the one before the last.
func (p *program) lease() {
	via := p.via(everyInterface...)
	p.leases = append(p.leases, &lease{id: p.do(via, call{Op: "grant", TTL: leaseTTL.Milliseconds()}).Lease, via: via})
	if n := len(p.leases); n >= 3 {
		p.leases = p.leases[n-3:]
		p.revoke(p.leases[0])
	}
}

// revoke ends a lease, and waits for the deletion of its keys.
func (p *program) revoke(l *lease) {
	for _, t := range p.sessions { // such a commit may fail, or write a key that is then deleted
		if t != nil && slices.ContainsFunc(t.writes, func(w call) bool { return w.Lease == l.id }) {
			p.end(t)
		}
	}
	p.do(pick(p, l.via, p.via(viaGo, viaHTTP, viaGRPC, viaCLI)), call{Op: "revoke", Lease: l.id})
	l.revoked = true
	before := p.now
	for _, s := range p.spaces {
		for _, key := range s.keys {
			if s.cell(key, newest).lease == l.id && p.awaitDeletion(s, key) <= before {
				p.failf("%v was deleted before its lease ended", key)
			}
		}
	}
}

// expire writes a key with a short TTL, and waits for its deletion.
func (p *program) expire() {
	s := pick(p, p.spaces[:]...)
	c := permitted(s, true, func() call { return call{Op: "put", Keyspace: s.name, Key: p.someKey(s), Value: "0", TTL: 200} })
	p.apply(p.do(p.via(everyInterface...), c).Stamp, c)
	ends := s.cell(c.Key, newest).ends
	if at := millis(p.awaitDeletion(s, c.Key)); at < ends {
		p.failf("%v was deleted at %d, before its expiry at %d", c.Key, at, ends)
	}
	p.cover(viaAdmin, "expired key")
	p.watchExpiry(s, c.Key)
}

// awaitDeletion waits until the cluster has deleted a key, and returns the deletion's timestamp.
func (p *program) awaitDeletion(s *space, key data) uint64 {
	var last row
	p.await("the deletion of "+key.String()+" in "+s.name, func() bool {
		last = p.lastWrite(s, key)
		return last.Deleted
	})
	p.log = append(p.log, "     expired "+s.name+" "+key.String()+" "+last.String())
	p.store(place{s, key}, cell{expired: true}, last.Version)
	return last.Version
}

// mutex is a lock or a leadership, with the fence that it guards.
type mutex struct {
	owners []*owner // the last few, oldest first
	holder *owner
	fence  uint64
}

type owner struct {
	via    string
	handle int
	token  uint64
	lease  int64
}

// lock acquires, loses, releases or uses the lock or the leadership.
func (p *program) lock() {
	m, c := &p.mutexes[0], call{Name: p.name, Election: p.oneIn(4)}
	if c.Election {
		m = &p.mutexes[1]
	}
	if m.holder == nil || !c.Election && p.oneIn(4) {
		p.acquire(m, c)
	}
	switch o := m.holder; p.random.IntN(4) {
	case 0:
		p.release(m, o, c)
	case 1:
		p.do(p.via(viaGo, viaHTTP, viaGRPC, viaCLI), call{Op: "revoke", Lease: o.lease})
		if m.holder = nil; p.oneIn(2) {
			p.acquire(m, c)
		}
		if p.oneIn(2) {
			p.fence(m, o, c)
		}
		p.release(m, o, c)
	default:
		p.fence(m, pick(p, o, pick(p, m.owners...)), c)
	}
}

func (p *program) acquire(m *mutex, c call) {
	o := &owner{via: p.via(everyInterface...), handle: p.handle()}
	if c.Op, c.Handle, c.TTL = "acquire", o.handle, leaseTTL.Milliseconds(); c.Election {
		o.via = p.via(libraries...)
	}
	if m.holder != nil {
		p.do(o.via, c, "locked")
		return
	}
	r := p.do(o.via, c)
	if o.token, o.lease = uint64(r.Number), r.Lease; len(m.owners) > 0 && o.token <= m.owners[len(m.owners)-1].token {
		p.failf("the fencing token is not larger than that of the previous owner")
	}
	m.holder, m.owners = o, append(m.owners[max(0, len(m.owners)-2):], o)
	seen := p.do(p.via(protocols...), call{Op: "holder", Name: c.Name, Election: c.Election})
	if p.same("the holder's token", seen.Number, o.token); o.via == viaCLI { // it does not print its lease
		o.lease = seen.Lease
	}
}

// release gives up a lock or a leadership, which must report whether it had been lost.
func (p *program) release(m *mutex, o *owner, c call) {
	if c.Op, c.Handle, c.Lease, c.Fence = "release", o.handle, o.lease, o.token; m.holder == o {
		p.do(o.via, c)
		m.holder = nil
		return
	}
	if p.do(o.via, c, "no_lease"); !c.Election {
		p.cover(o.via, "lost lock")
	}
}

// fence commits through the fence, with the owner itself or with only its token.
func (p *program) fence(m *mutex, o *owner, c call) {
	via := p.via(libraries...)
	if c.Op, c.Keyspace, c.Key, c.Fence = "fence", "default", data(p.name+"/lock"), o.token; c.Election {
		c.Key = data(p.name + "/leader")
	}
	var kinds []string
	if o.token < m.fence {
		kinds = append(kinds, "fenced")
	}
	if o.via != viaCLI && !p.oneIn(3) {
		if via, c.Handle = p.via(o.via, o.via, viaHTTP, viaGRPC), o.handle; m.holder != o {
			kinds = append(kinds, "no_lease")
		}
	}
	if p.do(via, c, kinds...).Err == ok {
		m.fence = o.token
	}
}
