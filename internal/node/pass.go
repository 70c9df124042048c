package node

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// CollectTask is background work on one replica's data: one bounded step of a pass that collects
// garbage and counts the rest, a probe of its samples, or a search for a split key. Garbage collection
// deletes only versions that no permitted read can see, so each replica runs it independently.
type CollectTask struct {
	partition kv.PartitionID
	rep       *replica
	pass      *pass
	middle    *middleSearch // if set, the task searches for a split key
	probe     *probe        // if set, the task looks up samples
	behind    bool
	err       error
}

// Partition returns the partition that the task works on.
func (t *CollectTask) Partition() kv.PartitionID { return t.partition }

// Behind reports whether so much garbage is due that the task should not leave CPU time to other
// work.
func (t *CollectTask) Behind() bool { return t.behind }

// Run executes the task. Call it outside the event loop.
func (t *CollectTask) Run(e *mvcc.Engine) {
	switch {
	case t.middle != nil:
		t.err = t.middle.run(e)
	case t.probe != nil:
		t.err = t.probe.run(e)
	default:
		t.err = t.pass.step(e)
	}
}

// pass goes through a replica in key order. It collects a stretch of keys, and then counts what is
// left of them while their blocks are still cached.
type pass struct {
	span       kv.Span
	gc         mvcc.GCArgs // the next step of collection
	collecting bool        // that step is still to come
	census     *mvcc.Census
	counted    bool // the census has reached the keys that are not collected yet
	unversioned

	freed int64 // bytes that the last step has deleted
	done  bool

	// These fields belong to the event loop, also while a step runs.
	reached kv.Key        // the last key that was counted
	missed  []mvcc.Sample // of the versions that were written before that key meanwhile
}

func newPass(id kv.PartitionID, span kv.Span, c gcState) *pass {
	return &pass{
		span: span, census: mvcc.NewCensus(span, c.threshold), counted: true,
		gc: mvcc.GCArgs{Partition: id, Span: span, Threshold: c.threshold}, collecting: c.threshold > c.done,
	}
}

func (p *pass) step(e *mvcc.Engine) (err error) {
	if p.gc.Partition == kv.SystemPartition {
		p.census.Measured, err = e.MeasureSystem(corePrefix)
		p.done = true
		return err
	}
	p.freed = 0
	// Collection goes on only once the census has caught up with it. The census in turn stops where
	// collection will resume, so it never counts garbage that this pass is about to delete.
	if p.collecting && p.counted {
		res, err := e.CollectGarbage(p.gc)
		if err != nil {
			return err
		}
		p.freed = res.Freed().Bytes
		p.gc.Span.Start = res.Resume
		p.collecting = res.Resume != nil
	}
	if p.collecting {
		p.counted, err = p.census.Step(e, p.gc.Span.Start)
		return err
	}
	p.done, err = p.census.Step(e, p.span.End)
	switch k := p.span.Start.Keyspace(); {
	case !p.done || err != nil:
	case k.Revisioned():
		p.leaseBytes, err = measureLeases(e, k, &p.census.Measured)
	case p.charged:
		p.charges, err = measureCharges(e, p.span)
	}
	return err
}
