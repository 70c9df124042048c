package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// The range of lease TTLs.
const (
	leaseMin = 2 * s
	leaseMax = 4 * s
)

// leasesKept is the number of recent leases that all clients share.
const leasesKept = 8

// someLease picks a recent lease, which may have ended. It returns 0 if there is none.
func (x *revisionedSpace) someLease(c *client) kv.LeaseID {
	if len(x.leases) == 0 {
		return 0
	}
	return x.leases[c.w.rng.IntN(len(x.leases))]
}

// lessee holds a lease and attaches keys to it. It renews the lease in time, except during
// occasional pauses.
func lessee(c *client, then func()) {
	w, x := c.w, c.space()
	next := func(*revisioned.Op) { then() }
	if c.lease == 0 {
		c.grant(x, then)
		return
	}
	switch w.rng.IntN(24) {
	case 0:
		id := c.lease
		c.lease = 0
		c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: id}}, asking{}, next)
	case 1:
		w.after(w.upTo(2*leaseMax), then)
	case 2:
		c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: x.someLease(c), Keys: true}}},
			asking{}, next)
	case 3:
		c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{List: true}}, asking{}, next)
	case 4, 5, 6, 7:
		put := kv.Operation{Put: &kv.RevisionPut{Key: x.name(c.someKey()), Value: w.value(), Lease: c.lease}}
		c.revise(x, &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: one(put)}}, asking{}, next)
	default:
		w.after(w.upTo(leaseMin/3), func() { c.renew(x, then) })
	}
}

// revoker puts several keys under a new lease, and revokes it or lets it expire.
func revoker(c *client, then func()) {
	w, x := c.w, c.space()
	if c.lease == 0 {
		c.grant(x, then)
		return
	}
	id, first, puts := c.lease, c.someKey(), &kv.Transaction{}
	c.lease = 0
	for i := range 3 {
		puts.Then = append(puts.Then,
			kv.Operation{Put: &kv.RevisionPut{Key: x.name(first + i), Value: w.value(), Lease: id}})
	}
	c.revise(x, &kv.RevisionedRequest{Transaction: puts}, asking{}, func(*revisioned.Op) {
		if w.rng.IntN(8) == 0 {
			then()
			return
		}
		c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: id}}, asking{},
			func(*revisioned.Op) { then() })
	})
}

func (c *client) grant(x *revisionedSpace, then func()) {
	w := c.w
	g := &kv.LeaseGrant{TTL: time.Duration(w.between(leaseMin/s, leaseMax/s) * s)}
	if w.rng.IntN(2) == 0 {
		w.hist.values++
		g.ID = kv.LeaseID(1<<40 + w.hist.values)
	}
	c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: g}}, asking{}, func(o *revisioned.Op) {
		if o.Answer != nil {
			c.lease = o.Answer.Leases[0].ID
			x.leases = append(x.leases, c.lease)
			x.leases = x.leases[max(0, len(x.leases)-leasesKept):]
		}
		then()
	})
}

// renew renews the client's lease, and occasionally another client's lease in the same request.
func (c *client) renew(x *revisionedSpace, then func()) {
	ids := []kv.LeaseID{c.lease}
	if other := x.someLease(c); other != c.lease && c.w.rng.IntN(8) == 0 {
		ids = append(ids, other)
	}
	c.revise(x, &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: ids}}, asking{node: c.somewhere()},
		func(o *revisioned.Op) {
			if o.Answer != nil && o.Answer.Leases[0].TTL == 0 {
				c.lease = 0
			}
			then()
		})
}
