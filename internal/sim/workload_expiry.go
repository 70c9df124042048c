package sim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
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

// expiring writes keys with a TTL, a lease, both or neither, as package client does. It also reads
// and deletes some keys.
func expiring(c *client, then func()) {
	w := c.w
	switch {
	case w.rng.IntN(4) == 0:
		k := c.expiringKey()
		c.read([]kv.Key{k}, readOpts{node: c.somewhere()}, func(*check.Op) { then() })
	case c.lease == 0 && w.rng.IntN(6) == 0:
		c.grant(c.space(), then)
	case c.lease != 0 && w.rng.IntN(3) == 0:
		c.keepLease(then)
	case c.lease != 0 && w.rng.IntN(30) == 0: // pause, so that the lease may expire
		w.after(w.upTo(2*leaseMax), then)
	case c.lease != 0 && c.marked != c.lease:
		c.mark(then)
	default:
		c.putExpiring(w.lateness(), then)
	}
}

// lateMax is the longest commit delay after which index entries need not be moved.
const lateMax = 900 * ms

// overdue writes expiring keys, and delays every commit by lateMax.
func overdue(c *client, then func()) { c.putExpiring(lateMax, then) }

// lateness picks the delay between building the index entries and committing them.
func (w *World) lateness() ns {
	switch w.rng.IntN(12) {
	case 0: // often longer than sweepers look back
		return w.upTo(6 * s)
	case 1, 2:
		return w.upTo(lateMax)
	}
	return 0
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
				c.w.hist.alive[lease] = max(c.w.hist.alive[lease], heard)
			}
			then()
		})
}

func (c *client) expiringKey() kv.Key {
	if c.w.rng.IntN(3) == 0 {
		return c.w.key(c.somePartition(), "exp", c.someKey())
	}
	return c.w.key(c.somePartition(), "exp", 100+c.w.rng.IntN(expiringKeys))
}

// mark attaches a marker key to the client's lease, so that the sweepers notice when the lease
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

// putExpiring writes one or two keys with their index entries. It builds the entries first, and
// delays the commit by late.
func (c *client) putExpiring(late ns, then func()) {
	w := c.w
	keys := []kv.Key{c.expiringKey(), c.expiringKey()}
	if string(keys[0]) == string(keys[1]) || w.rng.IntN(2) == 0 {
		keys = keys[:1]
	}
	index := w.spaces.expiry
	x := &routing.Expiring{ID: c.s.NewID(), AsOf: c.present(1)}
	// An estimate that is too high makes the entries move towards the start of the index, so that
	// their locators see the new row before the deletion of the old one.
	if w.cfg.Locators && x.AsOf != 0 && w.rng.IntN(4) == 0 {
		x.AsOf += kv.MakeTimestamp(int64(w.upTo(5*s)/ms), 0)
	}
	if at := index.UserKey(c.s.Map.Beside(keys[0], index.Span(), w.rng.Uint64())); len(at) > 0 {
		x.Shard = at[0]
	}
	var writes []kv.Write
	var lives []*check.Lifetime
	for _, k := range keys {
		if w.rng.IntN(8) == 0 {
			writes = append(writes, kv.Write{Kind: kv.WriteDelete, Key: k})
			continue
		}
		life := c.lifetime()
		value := w.value()
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: k, Value: value})
		w.hist.lives[string(value)] = life
		lives = append(lives, life)
		x.Add(k, kv.Lifetime{TTL: life.TTL, Lease: life.Lease})
	}
	for i := range x.Entries {
		key, value := x.Entries[i].Encode()
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: index.FullKey(key), Value: value})
	}
	w.after(late, func() {
		c.commit(change{writes: writes}, func(o *check.Op) { c.refile(x, o, lives, then) })
	})
}

// lifetime picks the TTL and lease of a new value.
func (c *client) lifetime() *check.Lifetime {
	life := &check.Lifetime{}
	kind := c.w.rng.IntN(8)
	if kind > 1 {
		most := ttlMax
		if c.w.rng.IntN(2) == 0 {
			most = ttlShort
		}
		life.TTL = time.Duration(c.w.between(ttlMin/ms, most/ms)) * time.Millisecond
	}
	if c.lease != 0 && c.marked == c.lease && kind%2 == 1 {
		life.Lease = c.lease
	}
	return life
}

// refile moves index entries to their correct position after a commit. It sometimes skips this, to
// simulate a client crash.
func (c *client) refile(x *routing.Expiring, o *check.Op, lives []*check.Lifetime, then func()) {
	w := c.w
	if o.Result == check.Refused {
		then()
		return
	}
	lost := func() {
		for _, l := range lives {
			l.Lost = true
		}
		then()
	}
	writes := x.Refiled(w.spaces.expiry, o.Timestamp)
	switch {
	case o.Result != check.Done || len(writes) > 0 && w.rng.IntN(4) == 0:
		lost()
	case len(writes) == 0:
		then()
	default:
		c.commit(change{writes: writes}, func(o *check.Op) {
			if o.Result != check.Done {
				lost()
				return
			}
			w.hist.counts["entries filed again"]++
			then()
		})
	}
}

// present estimates the oracle's current time, using a client clock that runs at the given rate.
func (c *client) present(rate float64) kv.Timestamp {
	t := c.s.Observed()
	if t == 0 {
		return 0
	}
	return kv.MakeTimestamp(t.UnixMillis()+int64(float64(c.w.now-c.observedAt)*rate)/int64(ms), t.Counter())
}

// observe records a timestamp that arrived with a response.
func (c *client) observe(t kv.Timestamp) {
	if t > c.s.Observed() {
		c.observedAt = c.w.now
	}
	c.s.Observe(t)
}

// Deadlines for deleting expired keys after the faults end.
const (
	goneMax  = 30 * s
	foundMax = 10 * s // for restarted sweepers, which scan the whole index
)

// settleExpiring checks that all expiring keys and their index entries are eventually deleted.
func (w *World) settleExpiring() {
	if w.spaces.expiry.ID == 0 || w.phase.broken != nil {
		return
	}
	keys := kv.Span{Start: w.key(0, "exp", 0), End: w.key(w.cfg.Partitions-1, "exq", 0)}
	w.awaitGone(goneMax, keys, func(r check.Seen) bool {
		life := w.hist.lives[r.Value]
		// The lease may have ended concurrently with the write.
		raced := life != nil && life.TTL == 0 && r.Version > w.hist.alive[life.Lease]
		return life.Ends() && !life.Lost && !raced
	})
	for _, m := range w.machines {
		if p := m.alive(); p != nil {
			p.endScripts()
			p.startSweeper()
		}
	}
	w.awaitGone(foundMax, keys, func(r check.Seen) bool { return w.hist.lives[r.Value].Ends() })
	w.awaitGone(foundMax, w.spaces.expiry.Span(), func(r check.Seen) bool {
		e, _ := kv.DecodeExpiry(w.spaces.expiry.UserKey(kv.Key(r.Key)), []byte(r.Value), 0)
		return r.Value != litter && e.Due != math.MaxUint64 // the marks of the locators stay
	})
	w.phase.swept = true
}

// awaitGone waits until the span contains no row for which must returns true.
func (w *World) awaitGone(within ns, keys kv.Span, must func(check.Seen) bool) {
	c := newClient(w, 1002, w.rng.Uint64())
	end := w.now + within
	done, left := false, "no response"
	var look func()
	look = func() {
		c.scan(keys, readOpts{alone: true}, func(o *check.Op) {
			if o.Result == check.Done {
				rows := o.Scanned[0].Rows
				i := slices.IndexFunc(rows, must)
				done = i < 0
				if !done {
					left = fmt.Sprintf("%q=%q of %d, %+v", rows[i].Key, rows[i].Value,
						uint64(rows[i].Version), w.hist.lives[rows[i].Value])
				}
			}
			if !done {
				w.after(100*ms, look)
			}
		})
	}
	look()
	for w.phase.broken == nil && !done && w.step(end) {
	}
	if !done {
		w.violate("what has expired goes", "", "expired data is not known to be deleted %d s after the end of all faults: %s", within/s, left)
	}
}

// litter is the value of malformed rows in the expiry index.
const litter = "no entry"

// dropLitter writes malformed rows to the index. They must not stop any sweeper.
func (w *World) dropLitter() {
	c := newClient(w, 1003, w.rng.Uint64())
	for _, shard := range []uint8{0, kv.ExpiryShards / 2} {
		for _, k := range [][]byte{kv.ExpiryDue(shard, 1), kv.ExpiryLease(shard, 1), kv.ExpiryLease(shard, -1)} {
			c.commit(change{
				writes: []kv.Write{{Kind: kv.WritePut, Key: w.spaces.expiry.FullKey(k), Value: []byte(litter)}},
			}, func(*check.Op) {})
		}
	}
}

// judgeExpiring checks that no key was deleted before it expired.
func (w *World) judgeExpiring(l *check.Ledger) []check.Finding {
	if w.spaces.expiry.ID == 0 {
		return nil
	}
	x := &check.Expiring{
		Keyspace: w.spaces.ranges.ID, Lives: w.hist.lives, Alive: w.hist.alive,
		Removals: map[kv.TxID]bool{}, Shifts: w.hist.shifts,
	}
	for _, o := range w.hist.ops.Ops {
		if o.Client > firstSweeper && o.Kind == check.Commit {
			x.Removals[o.ID] = true
		}
	}
	if w.timeLimit() == timeByDefault {
		return check.Expired(x, l)
	}
	return append(check.Expired(x, l), check.LivedOut(&w.hist.ops, x, l)...)
}
