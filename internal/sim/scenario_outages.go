package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// This file starts clusters with wall clocks that show a long outage, which may not have happened
// (rule T15).

const (
	hour = 3600 * s
	day  = 24 * hour
)

// longLived is a key with a long TTL, which a script writes and reads.
type longLived struct {
	c   *client
	key kv.Key
}

// putLongLived writes a key with a TTL, and retries until that is acknowledged.
func (w *World) putLongLived(n int, ttl ns, then func(longLived)) {
	c, key := newClient(w, 1100+n, w.rng.Uint64()), w.key(0, "durable", n)
	life := kv.LifeChange{Mode: kv.LifeSet, Lifetime: kv.Lifetime{TTL: time.Duration(ttl)}}
	var put func()
	put = func() {
		writes := []kv.Write{{Kind: kv.WritePut, Key: key, Value: w.value(), Life: life}}
		c.commit(change{writes: writes, timeout: opTimeoutMax}, func(o *check.Op) {
			if o.Result != check.Done {
				w.after(100*ms, put)
				return
			}
			then(longLived{c: c, key: key})
		})
	}
	put()
}

// The results of a read of a long-lived key.
const (
	keyPresent = "present"
	keyAbsent  = "absent"
	keyFailing = "failing"
)

// want reads the key, and checks the result. Reads may fail briefly for other reasons, so a failure
// counts only if it repeats.
func (k longLived) want(result, when string) {
	w, failures := k.c.w, 0
	var read func()
	read = func() {
		k.c.read([]kv.Key{k.key}, readOpts{timeout: s}, func(o *check.Op) {
			got := keyFailing
			switch {
			case o.Result != check.Done:
				failures++
				if failures < 3 {
					read()
					return
				}
			case o.Reads[0].Found:
				got = keyPresent
			default:
				got = keyAbsent
			}
			if got != result {
				w.violate("outages count, and wrong clocks do not", string(k.key),
					"%s, %q is %s instead of %s", when, k.key, got, result)
			}
		})
	}
	read()
}

// outageStage writes keys with TTLs of a day and of ten years, and then calls act.
func outageStage(name, about string, lasts time.Duration, act func(w *World, short, long longLived)) *Scenario {
	c := timeStage(name, about, timeAdmitted, func(w *World) {
		w.putLongLived(0, day, func(short longLived) {
			w.putLongLived(1, 3650*day, func(long longLived) { w.after(s+w.upTo(2*s), func() { act(w, short, long) }) })
		})
	})
	c.Duration = lasts
	return c
}

// stopAllBriefly stops all machines for a moment, so that none remembers cluster time.
func (w *World) stopAllBriefly() {
	for _, m := range w.machines {
		m.crash(w.between(100*ms, s))
	}
}

// stopAllFor simulates an outage, which the wall clocks show.
func (w *World) stopAllFor(d ns) {
	for _, m := range w.machines {
		m.clock.wall += d
	}
	w.hist.expiring.Shifts = append(w.hist.expiring.Shifts, check.Shift{At: w.now, By: d, Outage: true})
	w.stopAllBriefly()
}

// timeAhead starts most machines with clocks that are far ahead, and corrects these later.
func timeAhead() *Scenario {
	const about = "most wall clocks are up to a year ahead at a start, and are corrected within a minute"
	return outageStage("time-ahead", about, 60*time.Second, func(w *World, short, long longLived) {
		by, spared := w.between(2*day, 365*day), w.rng.IntN(2*len(w.machines))
		for i, m := range w.machines {
			if i != spared {
				m.clock.wall += by
			}
		}
		w.stopAllBriefly()
		if w.rng.IntN(2) == 0 {
			w.after(w.upTo(4*s), w.stopAllBriefly)
		}
		w.after(12*s, func() {
			if spared >= len(w.machines) { // a node whose own clock is right may serve the key
				short.want(keyFailing, "while the clocks are ahead")
			}
			long.want(keyPresent, "while the clocks are ahead")
		})
		w.after(25*s, func() {
			for _, m := range w.machines {
				m.clock.wall = m.clock.skew
			}
			if w.rng.IntN(2) == 0 {
				w.stopAllBriefly()
			}
		})
		w.after(35*s, func() {
			short.want(keyPresent, "after the clocks were corrected")
			w.wantVerified()
		})
	})
}

// timeWeek stops all machines for a week. That must end the TTLs from before, but not those that start
// while it is in doubt. A second outage may follow, which counts toward those too.
func timeWeek() *Scenario {
	const about = "all nodes stop for a week, which their correct wall clocks show"
	c := outageStage("time-week", about, 350*time.Second, func(w *World, short, long longLived) {
		w.stopAllFor(7 * day)
		w.after(5*s, func() {
			short.want(keyFailing, "right after the outage")
			long.want(keyPresent, "right after the outage")
			w.putLongLived(2, day, func(later longLived) {
				w.after(320*s, func() { later.want(keyPresent, "five minutes after its write") })
				if w.rng.IntN(2) == 0 {
					later.want(keyPresent, "right after its write")
					return
				}
				w.putLongLived(3, hour, func(brief longLived) {
					w.after(5*s, func() { w.stopAllFor(2 * hour) }) // after the reads above
					w.after(15*s, func() {
						later.want(keyPresent, "after a second outage")
						brief.want(keyFailing, "after a second outage")
					})
					w.after(325*s, func() { brief.want(keyAbsent, "after a second outage was accepted") })
				})
			})
		})
		w.after(285*s, func() { short.want(keyFailing, "shortly before the outage is accepted") })
		w.after(330*s, func() {
			short.want(keyAbsent, "after the outage was accepted")
			long.want(keyPresent, "after the outage was accepted")
			w.wantVerified()
		})
	})
	c.Load.Clients = 2
	c.Load.Think = s
	return c
}

func (w *World) wantVerified() {
	w.askTime(func(t *kv.ClusterTime) {
		if t.InDoubt() || t.Offset.Abs() > kv.TimeErrorMax {
			w.violate("doubts end", "", "the clocks are right, and the cluster says %+v", t)
		}
	})
}
