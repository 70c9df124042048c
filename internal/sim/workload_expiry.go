package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/internal/sim/check/revisioned"
	"github.com/kvd-db/kvd/kv"
)

// The range of TTLs in the workload.
const (
	ttlMin   = 50 * ms
	ttlShort = 300 * ms // upper bound for half of the TTLs
	ttlMax   = 3 * s
)

// expiringKeys is the number of keys per partition that are written about once. A few other keys
// are overwritten constantly.
const expiringKeys = 300

// expiringCounters is the number of counters per partition.
const expiringCounters = 20

// expiring uses keys and counters with a TTL, a lease, both or neither, in every way that can meet a due one.
func expiring(c *client, then func()) {
	w := c.w
	// Every third client reads like a transaction over HTTP, which only its commit protects (rule T27).
	c.expiry = kv.ExpiryOptions{Lifetimes: true, Present: c.id%3 != 0}
	if c.tendLease(then) {
		return
	}
	next := func(*check.Op) { then() }
	switch n := w.rng.IntN(20); {
	case n < 4:
		key := pick(w, c.expiringKey, c.expiringKey, c.expiringCounter)()
		c.read([]kv.Key{key}, readOpts{node: c.somewhere()}, next)
	case n == 4:
		from := w.rng.IntN(100 + expiringKeys)
		span := kv.Span{Start: w.key(c.somePartition(), "exp", from)}
		span.End = kv.PrefixEnd(span.Start[:len(span.Start)-1-w.rng.IntN(2)])
		c.scan(span, readOpts{alone: w.rng.IntN(2) == 0}, next)
	case n < 7:
		keys := c.oneOrTwo(c.expiringKey)
		c.transact(plan{keys: keys, forUpdate: w.rng.IntN(3) == 0, work: w.hesitation(), decide: func(a *attempt) {
			if w.rng.IntN(4) > 0 {
				a.writes = append(a.writes, c.expiringPut(pick(w, keys[0], c.expiringKey())))
			}
		}}, func(*attempt) { then() })
	case n < 9:
		c.putIfUnchanged(c.expiringKey(), then)
	case n == 9:
		put := c.expiringPut(c.expiringKey())
		put.Expect.Kind = kv.ExpectAbsent
		c.commit(change{writes: []kv.Write{put}}, next)
	case n == 10:
		c.commit(change{writes: []kv.Write{{
			Kind: kv.WritePut, Key: pick(w, c.expiringKey, c.expiringCounter)(),
			Expect: kv.Expect{Kind: kv.ExpectPresent},
			Life:   kv.LifeChange{Mode: kv.LifeRenew, Lifetime: kv.Lifetime{TTL: w.ttl()}},
		}}}, next)
	case n < 14:
		c.addToExpiring(next)
	default:
		var writes []kv.Write
		for _, k := range c.oneOrTwo(c.expiringKey) {
			writes = append(writes, c.expiringPut(k))
			if w.rng.IntN(8) == 0 {
				writes[len(writes)-1] = kv.Write{Kind: kv.WriteDelete, Key: k}
			}
		}
		c.commit(change{writes: writes}, next)
	}
}

// timed sets the lifetimes of keys.
func timed(c *client, then func()) { c.putWith(c.expiringKey(), c.lifetime(), then) }

// lingering writes keys whose TTLs end after the period that a leader schedules at once (rule T30).
func lingering(c *client, then func()) {
	w := c.w
	ttl := w.between(28_000, 36_000) * ms
	w.hist.ttlMax = max(w.hist.ttlMax, ttl)
	c.putWith(w.key(c.somePartition(), "exl", w.rng.IntN(expiringKeys)), kv.Lifetime{TTL: time.Duration(ttl)},
		func() { w.after(w.upTo(s), then) })
}

func (c *client) putWith(k kv.Key, life kv.Lifetime, then func()) {
	put := kv.Write{Kind: kv.WritePut, Key: k, Value: c.w.value()}
	put.Life = kv.LifeChange{Mode: kv.LifeSet, Lifetime: life}
	c.commit(change{writes: []kv.Write{put}}, func(*check.Op) { then() })
}

// putIfUnchanged reads a key, and overwrites what it has read. The key sometimes expires in between.
func (c *client) putIfUnchanged(k kv.Key, then func()) {
	w := c.w
	c.read([]kv.Key{k}, readOpts{}, func(o *check.Op) {
		if o.Result != check.Done {
			then()
			return
		}
		put := c.expiringPut(k)
		put.Expect = expectation(c, o.Reads[0])
		w.after(w.hesitation(), func() { c.commit(change{writes: []kv.Write{put}}, func(*check.Op) { then() }) })
	})
}

// hesitation picks the time between a read and the write that depends on it.
func (w *World) hesitation() ns { return pick(w, 0, 0, 0, w.upTo(s)) }

// addToExpiring adds to one or two counters. Those in two partitions get add locks.
func (c *client) addToExpiring(then func(*check.Op)) {
	var writes []kv.Write
	for _, k := range c.oneOrTwo(c.expiringCounter) {
		life := c.lifeChange(kv.LifeDefault, kv.LifeDefault, kv.LifeKeep, kv.LifeKeep, kv.LifeSet)
		writes = append(writes, kv.Write{Kind: kv.WriteAdd, Key: k, Delta: 1 + c.w.rng.Int64N(1000), Life: life})
	}
	c.commit(change{writes: writes}, then)
}

func (c *client) expiringPut(k kv.Key) kv.Write {
	life := c.lifeChange(kv.LifeDefault, kv.LifeKeep, kv.LifeKeep, kv.LifeSet, kv.LifeSet, kv.LifeSet)
	return kv.Write{Kind: kv.WritePut, Key: k, Value: c.w.value(), Life: life}
}

// lifeChange picks one of the modes, and a lifetime for it.
func (c *client) lifeChange(modes ...kv.LifeMode) kv.LifeChange {
	if mode := pick(c.w, modes...); mode != kv.LifeDefault {
		return kv.LifeChange{Mode: mode, Lifetime: c.lifetime()}
	}
	return kv.LifeChange{}
}

// lifetime picks a TTL, the client's lease, both or neither.
func (c *client) lifetime() (life kv.Lifetime) {
	kind := c.w.rng.IntN(8)
	if kind > 1 {
		life.TTL = c.w.ttl()
	}
	if c.lease != 0 && c.marked == c.lease && kind%2 == 1 {
		life.Lease = c.lease
	}
	return life
}

func (w *World) ttl() time.Duration {
	return time.Duration(w.between(ttlMin/ms, pick(w, ttlShort, ttlMax)/ms)) * time.Millisecond
}

func (c *client) expiringKey() kv.Key {
	if c.w.rng.IntN(3) == 0 {
		return c.w.key(c.somePartition(), "exp", c.someKey())
	}
	return c.w.key(c.somePartition(), "exp", 100+c.w.rng.IntN(expiringKeys))
}

func (c *client) expiringCounter() kv.Key {
	return c.w.key(c.somePartition(), "exn",
		pick(c.w, 0, c.w.rng.IntN(expiringCounters), c.w.rng.IntN(expiringCounters)))
}

// oneOrTwo picks distinct keys.
func (c *client) oneOrTwo(key func() kv.Key) []kv.Key {
	keys := []kv.Key{key(), key()}
	if string(keys[0]) == string(keys[1]) || c.w.rng.IntN(2) == 0 {
		return keys[:1]
	}
	return keys
}

// tendLease sometimes grants, marks, renews or neglects the client's lease. It calls then only if it
// returns true.
func (c *client) tendLease(then func()) bool {
	switch w := c.w; {
	case c.lease == 0 && w.rng.IntN(6) == 0:
		c.grant(c.space(), then)
	case c.lease != 0 && w.rng.IntN(3) == 0:
		c.keepLease(then)
	case c.lease != 0 && w.rng.IntN(30) == 0: // pause, so that the lease may expire
		w.after(w.upTo(2*leaseMax), then)
	case c.lease != 0 && c.marked != c.lease:
		c.mark(then)
	default:
		return false
	}
	return true
}

// keepLease renews the client's lease. Success proves that the lease had not expired at any
// timestamp that the client observed before the request.
func (c *client) keepLease(then func()) {
	lease, heard := c.lease, c.s.Observed()
	c.revise(c.space(), &kv.RevisionedRequest{Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{lease}}},
		asking{node: c.somewhere()}, func(o *revisioned.Op) {
			switch {
			case o.Answer == nil:
			case o.Answer.Leases[0].TTL == 0:
				c.lease = 0
			default:
				c.w.hist.expiring.Alive[lease] = max(c.w.hist.expiring.Alive[lease], heard)
			}
			then()
		})
}

// mark attaches a marker key to the client's lease, so that the nodes notice when the lease
// ends.
func (c *client) mark(then func()) {
	x, lease := c.space(), c.lease
	put := kv.Operation{Put: &kv.RevisionPut{Key: x.FullKey(kv.ExpiryMark(lease)), Lease: lease}}
	c.revise(x, &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: one(put)}}, asking{}, func(o *revisioned.Op) {
		if o.Answer != nil {
			c.marked = lease
		} else if o.Refused == kv.NoLease {
			c.lease = 0
		}
		then()
	})
}

// observe records a timestamp that arrived with a response.
func (c *client) observe(t kv.Timestamp) {
	if t > c.s.Observed() {
		c.observedAt = c.w.now
	}
	c.s.Observe(t)
}
