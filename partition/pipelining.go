package partition

import (
	"slices"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// A commit may request its timestamp while earlier writers of its keys still wait for theirs. Any of
// those may yet abort, so the commit builds on none of them. Its conditions and additions are
// evaluated again when its timestamp arrives, and all earlier writers are proposed or gone (rule C5c).

// writeMode returns the latch mode for the keys that the intent writes without having read them. A
// Pipelined latch cannot become a lock. It also requires values that can still change after the
// timestamp request, so they must neither be encoded in advance nor be admitted as a renewal.
func (x *intent) writeMode(ahead int) txn.Mode {
	if x.locks || x.declared.bytes >= ahead || slices.ContainsFunc(x.req.Writes, renews) {
		return txn.Exclusive
	}
	return txn.Pipelined
}

func renews(w kv.Write) bool { return w.Life.Mode == kv.LifeRenew }

// beginEvaluation notes whether the intent's evaluation is provisional.
func (x *intent) beginEvaluation() {
	x.evaluation.provisional = false
	for i := range x.req.Writes {
		if !isBlindWrite(&x.req.Writes[i]) && x.latchOf(i).Follows() {
			x.evaluation.provisional = true
			x.evaluation.bases = make([]view.FoundVersion, len(x.req.Writes))
			return
		}
	}
}

// admitBases counts the stored values that a provisional evaluation keeps, and reports whether they fit.
// Every follower has its own copies, however small its request is.
func (in *intents) admitBases(x *intent) bool {
	e := &x.evaluation
	if !e.provisional {
		return true
	}
	for i := range e.bases {
		e.kept += len(e.bases[i].Value)
	}
	fits := in.hasRoom(x, e.kept)
	in.admittedBytes += e.kept
	return fits
}

// releaseBases frees the values that admitBases has counted, whether or not they have fit.
func (c *commit) releaseBases() {
	c.in.admittedBytes -= c.evaluation.kept
	c.evaluation.kept = 0
	c.evaluation.bases = nil
}

// evaluateFinally repeats a provisional evaluation, with the versions that were proposed since. It
// reports whether the commit may be proposed. Otherwise it has been rejected, or starts over.
func (c *commit) evaluateFinally() bool {
	e := &c.evaluation
	e.provisional = false
	e.failure = nil
	for i := range c.req.Writes {
		if isBlindWrite(&c.req.Writes[i]) {
			continue
		}
		v := e.bases[i]
		if p, ok := c.latchOf(i).Preceding(); ok {
			v = pendingVersion(p)
		}
		c.evaluateWrite(i, &v)
	}
	c.releaseBases()
	if e.failure == nil && e.unmet == nil && e.due == nil && !e.doubted {
		return true
	}
	c.timer.End(c.in.sink.Now(), view.AwaitingTimestamp)
	c.phase = phasePreparing
	c.intent.in.conclude(&c.intent)
	return false
}

func pendingVersion(p txn.Pending) view.FoundVersion {
	return view.FoundVersion{
		Timestamp: p.Timestamp, Value: p.Value, Life: p.Life.Of(p.Timestamp), Tombstone: p.Tombstone,
	}
}
