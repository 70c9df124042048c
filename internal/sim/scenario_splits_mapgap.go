package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/sim/check"
	"github.com/kvd-db/kvd/kv"
)

// splitGap has a client learn of the lower half of a split before the core knows of the upper half
// (rule X10).
func splitGap() *Scenario {
	c := splitting("split-gap", "reverse scans during a split, while the client's map lacks the last partition of the keyspace", trapped("", "", Trap{}))
	c.Process.Split = time.Hour
	c.Duration = 6 * time.Second
	c.Script.Act = func(w *World) {
		for at := s; at < ns(c.Duration); at += s {
			w.after(at, func() {
				c := newClient(w, 2001+2*int(at/s), w.rng.Uint64()) // odd IDs scan in reverse
				c.refresh("", 0, func(*kv.Error) { c.splitLast(w.key(w.cfg.Partitions-1, "zzz", 0)) })
			})
		}
	}
	return c
}

// splitLast splits the keyspace's last partition near a key, and scans from the end of the keyspace
// as soon as the split entry is applied.
func (c *client) splitLast(key kv.Key) {
	w := c.w
	span := kv.Span{Start: w.key(w.cfg.Partitions-1, "reg", 0), End: w.spaces.ranges.Span().End}
	last, ok := c.s.Map.Find(span.End, true)
	if !ok {
		return
	}
	old, end := last.Descriptor, w.now+s
	w.splitAt(w.spaces.ranges, w.spaces.ranges.UserKey(key))
	var look func()
	look = func() {
		if d := w.descriptorAtLeader(old.Partition); d != nil && d.Generation > old.Generation {
			c.s.Map.LearnDescriptor(d)
			w.hist.counts["scan over a gap"]++
			c.scan(span, readOpts{alone: true}, func(*check.Op) {})
		} else if w.now < end {
			w.after(ms, look)
		}
	}
	look()
}

// descriptorAtLeader returns a partition's descriptor from its leader's engine, or nil.
func (w *World) descriptorAtLeader(id kv.PartitionID) *kv.Descriptor {
	p, _ := w.leader(id)
	if p == nil {
		return nil
	}
	state, ok, err := p.applier.engine.ReplicaState(id)
	if err != nil || !ok {
		return nil
	}
	return &state.Descriptor
}
