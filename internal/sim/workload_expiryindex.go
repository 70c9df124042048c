package sim

import (
	"math"
	"slices"

	"github.com/kvd-db/kvd/internal/expiry/index/locator"
	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file holds the workloads and checks for the expiry index of cluster version 12.

// indexed writes keys with a TTL, a lease, both or neither, as package client does at that version. It also
// reads and deletes some keys.
func indexed(c *client, then func()) {
	if c.w.rng.IntN(4) == 0 {
		c.read([]kv.Key{c.expiringKey()}, readOpts{node: c.somewhere()}, func(*check.Op) { then() })
	} else if !c.tendLease(then) {
		c.putIndexed(c.w.commitDelay(), then)
	}
}

// converting uses the index until it is gone, like an old client. As soon as a node has reached version 13,
// it also sets lifetimes without the index, like a new one.
func converting(c *client, then func()) {
	w := c.w
	switch p := w.anyMachine(false).alive(); {
	case w.phase.dropped != 0:
		expiring(c, then)
	case p != nil && p.upgraded() && w.rng.IntN(2) == 0:
		timed(c, then)
	default:
		indexed(c, then)
	}
}

// lateMax is the longest commit delay after which index entries need not be moved.
const lateMax = 900 * ms

// overdue writes expiring keys, and delays every commit by lateMax.
func overdue(c *client, then func()) { c.putIndexed(lateMax, then) }

// commitDelay picks the delay between building the index entries and committing them.
func (w *World) commitDelay() ns {
	switch w.rng.IntN(12) {
	case 0: // often longer than sweepers look back
		return w.upTo(6 * s)
	case 1, 2:
		return w.upTo(lateMax)
	}
	return 0
}

// putIndexed writes one or two keys with their index entries. It builds the entries first, and
// delays the commit by late.
func (c *client) putIndexed(late ns, then func()) {
	w := c.w
	keys := c.oneOrTwo(c.expiringKey)
	index := w.spaces.expiry
	x := &locator.Expiring{ID: c.s.NewID(), AsOf: c.present(1)}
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
		picked := c.lifetime()
		life := &check.Lifetime{TTL: picked.TTL, Lease: picked.Lease}
		value := w.value()
		writes = append(writes, kv.Write{Kind: kv.WritePut, Key: k, Value: value})
		w.hist.expiring.Indexed[string(value)] = life
		lives = append(lives, life)
		x.Add(k, picked)
	}
	writes = append(writes, x.Writes(index)...)
	w.after(late, func() {
		c.commit(change{writes: writes}, func(o *check.Op) { c.refile(x, o, lives, then) })
	})
}

// refile moves index entries to their correct position after a commit. It sometimes skips this, to
// simulate a client crash.
func (c *client) refile(x *locator.Expiring, o *check.Op, lives []*check.Lifetime, then func()) {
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

// foundMax is the deadline for restarted sweepers, which scan the whole index.
const foundMax = 10 * s

// settleIndex checks that all expiring keys and their index entries are eventually deleted.
func (w *World) settleIndex() {
	lives := w.hist.expiring.Indexed
	c, keys := newClient(w, 1002, w.rng.Uint64()), w.spaces.ranges.Span()
	c.awaitGone(goneMax, keys, func(r check.Seen) bool {
		life := lives[r.Value]
		// The lease may have ended concurrently with the write.
		raced := life != nil && life.TTL == 0 && r.Version > w.hist.expiring.Alive[life.Lease]
		return life.Ends() && !life.Lost && !raced
	})
	for _, m := range w.machines {
		if p := m.alive(); p != nil {
			p.endScripts()
			p.startExpiry()
		}
	}
	c.awaitGone(foundMax, keys, func(r check.Seen) bool { return lives[r.Value].Ends() })
	c.awaitGone(foundMax, w.spaces.expiry.Span(), func(r check.Seen) bool {
		e, _ := kv.DecodeExpiry(w.spaces.expiry.UserKey(kv.Key(r.Key)), []byte(r.Value), 0)
		return r.Value != litter && e.Due != math.MaxUint64 // the marks of the locators stay
	})
}

// awaitConversion checks that the index is converted and dropped.
func (w *World) awaitConversion() {
	for end := w.now + goneMax; w.phase.broken == nil && w.phase.dropped == 0 && w.step(end); {
	}
	if w.phase.dropped == 0 {
		w.violate("the index is converted", "", "the expiry index still exists %d s after the upgrade", goneMax/s)
	}
}

// forgetIndex removes the keys of a dropped index from the history, because the ledger no longer has them.
func (w *World) forgetIndex() {
	if w.phase.dropped == 0 {
		return
	}
	index := w.spaces.expiry.Span()
	w.hist.ops.Ops = slices.DeleteFunc(w.hist.ops.Ops, func(o *check.Op) bool {
		if o.Change != nil {
			writes := slices.Clone(o.Change.Writes) // the attempts of a commit share them
			o.Change.Writes = slices.DeleteFunc(writes, func(x kv.Write) bool { return index.Contains(x.Key) })
			return len(o.Change.Writes) == 0
		}
		return len(o.Scanned) > 0 && index.Contains(o.Scanned[0].Span.Start) ||
			len(o.Reads) > 0 && index.Contains(kv.Key(o.Reads[0].Key))
	})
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
