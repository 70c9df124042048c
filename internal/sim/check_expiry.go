package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/replication"
)

// expiryID returns the ID under which the history lists the expiry at a timestamp.
func expiryID(at kv.Timestamp) (id kv.TxID) {
	binary.LittleEndian.PutUint64(id[:], uint64(at))
	return id
}

// noteExpiries adds the expiries of a log append to the history, where they are checked like other commits.
func (w *World) noteExpiries(a *replication.Append) {
	if !w.cfg.Expiring || a.Partition() == kv.SystemPartition || w.isRevisioned(a.Partition()) {
		return
	}
	for _, e := range a.Log.Entries {
		_ = command.Each(e.Data, func(c *command.Command) *kv.Error { // Raft's own entries have no commands
			if c.Kind == command.KindAdopt {
				w.hist.counts["adoptions logged"] += len(c.Adopted)
			} else if c.Kind == command.KindExpire && !w.hist.expiries[c.Timestamp] {
				w.noteExpiry(c)
			}
			return nil
		})
	}
}

func (w *World) noteExpiry(c *command.Command) {
	o := &check.Op{
		Kind: check.Commit, Expiry: true, ID: expiryID(c.Timestamp), Timestamp: c.Timestamp,
		Call: w.now, Return: check.Never, Change: &check.Change{},
	}
	for _, x := range c.Expired {
		o.Change.Writes = append(o.Change.Writes, kv.Write{
			Kind: kv.WriteDelete, Key: bytes.Clone(x.Key),
			Expect: kv.Expect{Kind: kv.ExpectVersion, Version: x.Version}, Life: kv.LifeChange{Lifetime: x.Life},
		})
	}
	w.hist.expiries[c.Timestamp] = true
	w.hist.ops.Ops = append(w.hist.ops.Ops, o)
	w.hist.counts["keys expired"] += len(c.Expired)
}

// noteLifetimes records the lifetimes that a read has returned.
func (w *World) noteLifetimes(rows []kv.Row) {
	for _, row := range rows {
		r := check.Reported{KeyVersion: check.KeyVersion{Key: string(row.Key), At: row.Version}}
		if row.Life != nil {
			r.Life = row.Life.Lifetime
		}
		w.hist.expiring.Reported = append(w.hist.expiring.Reported, r)
	}
}

// goneMax is the deadline for deleting expired keys after the faults end.
const goneMax = 30 * s

// settleExpiring checks that all expiring keys are eventually deleted, although no request forces that.
func (w *World) settleExpiring() {
	switch {
	case !w.cfg.Expiring || w.phase.broken != nil:
	case w.cfg.Indexed && !w.cfg.Upgrade:
		w.settleIndex()
	case w.cfg.Indexed:
		w.awaitConversion()
		fallthrough
	default:
		c, x := newClient(w, 1002, w.rng.Uint64()), &w.hist.expiring
		c.expiry.Lifetimes = true
		lives, known := map[check.KeyVersion]kv.Lifetime{}, len(x.Reported)
		c.awaitGone(goneMax+w.hist.ttlMax, w.spaces.ranges.Span(), func(r check.Seen) bool {
			for ; known < len(x.Reported); known++ {
				lives[x.Reported[known].KeyVersion] = x.Reported[known].Life
			}
			life := lives[check.KeyVersion{Key: r.Key, At: r.Version}]
			return !life.IsZero() && ns(life.TTL) < hour || x.Indexed[r.Value].Ends()
		})
	}
	w.phase.swept = true
}

// awaitGone waits until the span contains no row for which must returns true.
func (c *client) awaitGone(within ns, keys kv.Span, must func(check.Seen) bool) {
	w := c.w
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
					left = fmt.Sprintf("%s, indexed as %+v", rows[i], w.hist.expiring.Indexed[rows[i].Value])
				}
			}
			if !done {
				w.after(500*ms, look)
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

// judgeExpiring checks that each version has the right lifetime, and that none was deleted before its end.
func (w *World) judgeExpiring(l *check.Ledger) []check.Finding {
	if !w.cfg.Expiring {
		return nil
	}
	h, x := &w.hist.ops, &w.hist.expiring
	x.Keyspace = w.spaces.ranges.ID
	x.Removals = map[kv.TxID]bool{}
	for _, o := range h.Ops {
		if o.Client > firstSweeper && o.Kind == check.Commit {
			x.Removals[o.ID] = true
		}
	}
	findings := append(check.Lifetimes(h, x, l), check.Expired(h, x, l)...)
	if w.timeLimit() == timeByDefault {
		return findings
	}
	return append(findings, check.LivedOut(h, x, l)...)
}

// lateness returns how long an expired key may be seen in this scenario (rules T24, T26, T28).
func (w *World) lateness() check.Lateness {
	// A second covers the lead of timestamps after a change of the core's leader (rule T8), and the
	// share by which a node's clock falls behind while it cannot reach the core.
	most := view.ClockMargin + time.Second
	// A description of cluster time is as old as its journey, until the next one arrives.
	most += time.Duration(w.cfg.Network.SpikeMax)
	if w.cfg.Links.Slow != 0 {
		most += w.cfg.Links.SlowBy
	}
	if f := &w.cfg.Process; f.Pause != 0 || f.LoopStall != 0 {
		most += f.PauseMax
	}
	// The keys of the expiry index have no such limit until they are converted.
	return check.Lateness{ByName: most, Others: most + view.OverdueAfter, Since: w.phase.dropped}
}
