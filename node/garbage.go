package node

import (
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// How long old versions are kept, and how often it is looked whether they can go.
const (
	RetentionDefault      = time.Hour // of old versions
	RetainIntervalDefault = 30 * time.Second
	strides               = 60 // the GC threshold and the outcome horizon are raised in steps of such a part of the retention, or of a second
	// garbageShare: old versions are worth a look at a partition's tables if they are one in so many, or if the
	// partition is small.
	garbageShare = 100
)

// garbageCollection decides how long old versions are kept, and deletes them afterwards.
type garbageCollection struct {
	loop      *loop
	sizes     *sizes
	retention retention
	horizon   horizonWait
}

// horizonWait keeps the outcome horizon from passing commits that are recent in real time, after
// cluster time has stepped forward (rule T9).
type horizonWait struct {
	observed kv.Timestamp // when it last changed
	at       kv.Instant
	until    kv.Instant
}

// stepMin is the smallest step that matters to an outcome horizon of ten minutes.
const stepMin = time.Minute

// look notices a step by comparing the observed timestamps with the monotonic clock.
func (h *horizonWait) refresh(l *loop) {
	if l.observed == h.observed {
		return
	}
	gained := l.observed.UnixMillis() - h.observed.UnixMillis() - time.Duration(l.now-h.at).Milliseconds()
	if h.observed != 0 && gained > max(stepMin, l.cfg.Core.ClockJumpMax).Milliseconds() {
		h.until = l.now.Add(kv.OutcomeHorizon)
	}
	h.observed, h.at = l.observed, l.now
}

// retention is what the core has said of old versions, and when it is looked at them next.
type retention struct {
	at       kv.Instant
	ceiling  kv.Timestamp // of the GC threshold; 0 = the core has said nothing yet
	revision kv.Revision
	own      map[kv.KeyspaceID]time.Duration // of keyspaces that have one of their own

	expiry      kv.KeyspaceID // of the expiry index; 0: there is none
	coreVoters  []kv.NodeID
	quotas      bool // some keyspace has one
	compactions map[kv.KeyspaceID]kv.AutoCompaction
	upkeepAt    kv.Instant
}

// update takes over what the core says. Every ceiling is a promise for ever, so the highest one holds, whoever
// gave it; of the keyspaces the newest word counts.
func (x *retention) update(r *core.Retain) {
	x.ceiling = max(x.ceiling, r.Ceiling)
	if r.Revision < x.revision {
		return
	}
	x.expiry, x.coreVoters, x.quotas = r.Expiry, r.CoreVoters, r.Quotas
	x.compactions = make(map[kv.KeyspaceID]kv.AutoCompaction, len(r.Compactions))
	for _, c := range r.Compactions {
		x.compactions[c.Keyspace] = c.Keep
	}
	x.revision, x.own = r.Revision, make(map[kv.KeyspaceID]time.Duration, len(r.Retentions))
	for _, k := range r.Retentions {
		x.own[k.Keyspace] = k.Retention
	}
}

// retentionOf is how long the versions of a keyspace are kept.
func (k *garbageCollection) retentionOf(id kv.KeyspaceID) time.Duration {
	if d := k.retention.own[id]; d != 0 {
		return d
	}
	if k.loop.cfg.Retention != 0 {
		return k.loop.cfg.Retention
	}
	return RetentionDefault
}

// CollectTask is background work on the data of one replica: it deletes old versions, in bounded
// steps, or measures what there is. What it deletes no permitted read can see, so each
// replica does it in its own time.
type CollectTask struct {
	partition kv.PartitionID
	rep       *replica
	args      mvcc.GCArgs
	result    mvcc.GCResult
	measure   bool
	review    bool // of a measurement: of what the last pass has left
	size      mvcc.Measured
	extras    extras
	middle    *middle // instead: where it can be split
	err       error
}

// Partition is the partition that is collected.
func (t *CollectTask) Partition() kv.PartitionID { return t.partition }

// Run does one step, off the loop.
func (t *CollectTask) Run(e *mvcc.Engine) {
	if m := t.middle; m != nil {
		m.key, m.lone, t.err = e.MiddleKey(t.args.Span)
		return
	}
	if t.measure {
		t.runMeasure(e)
		return
	}
	t.result, t.err = e.CollectGarbage(t.args)
}

// collecting is the garbage collection of one replica. What was measured decides: a pass that looks only at
// blocks with garbage is made if there is enough below the GC threshold, and one over everything
// if such a pass has left enough.
type collecting struct {
	done   kv.Timestamp // the GC threshold up to which enough was collected
	review kv.Timestamp // the GC threshold of a pass of which it is not known yet what it has left; 0 = none
	full   bool         // it has left enough
	busy   bool
}

// tick moves the outcome horizon and the GC threshold of the partitions that are led here, and
// starts to collect what fell below an applied threshold.
func (k *garbageCollection) tick() {
	k.horizon.refresh(k.loop)
	k.upkeep()
	x := &k.retention
	if k.loop.now < x.at {
		return
	}
	interval := k.loop.cfg.RetainInterval
	if interval == 0 {
		interval = RetainIntervalDefault
	}
	x.at = k.loop.now.Add(interval)
	for _, g := range k.loop.groups.Groups() {
		r := k.loop.replicas[g.Partition()]
		if r.server == nil {
			continue
		}
		if !r.sizing.known && r.applied.Garbage > 0 {
			k.sizes.changed(r) // by what the disk says, which may be long ago
		}
		if r.leading && r.timestamped != nil && k.loop.now >= k.horizon.until {
			k.advance(r)
		}
		k.collect(r)
	}
}

// advance moves both for a partition, in strides: the outcome horizon until it has passed the newest write, the GC
// threshold while there is garbage for it. Then the partition is left asleep.
func (k *garbageCollection) advance(r *replica) {
	keep := k.retentionOf(r.group.Descriptor().Keyspace)
	stride := kv.MakeTimestamp(max(keep/strides, time.Second).Milliseconds(), 0)
	g := min(k.ago(keep), k.retention.ceiling)
	found := &r.sizing.found
	raise := g > r.applied.gc+stride && found.Since != 0 && found.Since <= g && worthwhile(found.Garbage, found)
	if h := k.ago(kv.OutcomeHorizon); h > r.applied.horizon+stride && (raise || r.applied.horizon < r.wrote) {
		r.timestamped.ProposeHorizon(h)
	}
	if raise {
		r.timestamped.ProposeGC(g)
	}
	if r.applied.horizon >= r.wrote {
		r.wrote = 0
	}
}

// worthwhile reports whether so many of the versions that were measured are worth a look at the tables, by their number
// or by their bytes.
func worthwhile(garbage int64, m *mvcc.Measured) bool {
	all := m.Keys + m.Garbage
	return garbage > 0 && (all <= mvcc.GCExaminedDefault || garbage*garbageShare >= all || garbage*(m.OldBytes/max(m.Garbage, 1))*garbageShare > m.Bytes+m.OldBytes)
}

// ago is the timestamp of so long before the newest observed one, 0 if there is none.
func (k *garbageCollection) ago(d time.Duration) kv.Timestamp {
	if ms := k.loop.observed.UnixMillis() - d.Milliseconds(); ms > 0 {
		return kv.MakeTimestamp(ms, 0)
	}
	return 0
}

// collect begins a pass if one is worth it. Before that it has the replica measured, as of the threshold in question.
func (k *garbageCollection) collect(r *replica) {
	c, s := &r.garbage, &r.sizing
	switch {
	case c.busy || r.applied.gc <= c.done && !c.full:
		return
	case !s.known && r.applied.Garbage == 0:
		c.done = r.applied.gc
		return
	case c.review != 0 || !s.known || s.threshold < r.applied.gc:
		k.sizes.changed(r)
		return
	case !c.full && !worthwhile(s.found.Due, &s.found):
		c.done = r.applied.gc
		return
	}
	k.begin(r, c.full)
}

func (k *garbageCollection) begin(r *replica, full bool) {
	r.garbage.busy = true
	k.loop.out.Collects = append(k.loop.out.Collects, &CollectTask{
		partition: r.group.Partition(), rep: r,
		args: mvcc.GCArgs{Span: r.group.Descriptor().Span, Threshold: r.applied.gc, Full: full},
	})
}

// Collection is the progress of CollectNow. It starts as the zero value.
type Collection struct {
	commit    kv.LogIndex  // when it was asked for
	threshold kv.Timestamp // once commit was applied
	known     bool
}

// CollectNow collects the garbage of a replica without waiting for a measurement, up to the threshold
// that is committed at the first call. It is called repeatedly, until it reports that this is done.
func (n *Node) CollectNow(p kv.PartitionID, c *Collection) (done bool) {
	r := n.loop.replicas[p]
	if r == nil || r.server == nil {
		return true
	}
	if c.commit == 0 {
		c.commit = r.group.Commit()
	}
	if r.group.Applied() < c.commit {
		return false
	}
	if !c.known {
		c.threshold, c.known = r.applied.gc, true
	}
	if r.garbage.done >= c.threshold {
		return true
	}
	if !r.garbage.busy {
		n.maintenance.garbage.begin(r, true)
	}
	return false
}

// reviewed judges what a pass has left.
func (c *collecting) reviewed(t *CollectTask) {
	if !t.review || t.args.Threshold != c.review {
		return // it was begun before the pass had ended
	}
	c.review = 0
	c.full = worthwhile(t.size.Due, &t.size)
}

// collected takes a step back; the next one follows until the span is done.
func (k *garbageCollection) collected(r *replica, t *CollectTask) (failed bool) {
	if own := r.group.Descriptor().Span; t.err == nil && len(t.result.Resume) > 0 && own.Contains(t.result.Resume) {
		t.args.Span = kv.Span{Start: t.result.Resume, End: own.End} // it may have been split meanwhile
		k.loop.out.Collects = append(k.loop.out.Collects, t)
		return false
	}
	c := &r.garbage
	c.busy = false
	if t.err != nil {
		return true
	}
	c.done, c.review, c.full = t.args.Threshold, 0, false
	if !t.args.Full {
		c.review = t.args.Threshold
	}
	r.sizing.due = k.loop.now // what was measured is not true any more
	k.sizes.changed(r)
	return false
}
