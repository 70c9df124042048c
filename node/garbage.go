package node

import (
	"time"

	"github.com/kvd-db/kvd/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// These constants control how long old versions are retained and how often garbage collection is
// considered.
const (
	RetentionDefault      = time.Hour // default retention of old versions
	RetainIntervalDefault = 30 * time.Second
	// The GC threshold and the outcome horizon, up to which the outcomes of commits may be
	// forgotten, advance in steps of 1/strides of the retention, but at least one second.
	strides = 60
	// A garbage collection pass is worthwhile if at least 1/garbageShare of a partition is garbage,
	// or if the partition is small.
	garbageShare = 100
)

// garbageCollection decides how long old versions are retained and deletes them afterwards.
type garbageCollection struct {
	loop      *loop
	sizes     *sizes
	retention retention
	horizon   horizonWait
}

// horizonWait pauses the outcome horizon, up to which the outcomes of commits may be forgotten,
// after cluster time has jumped forward. Otherwise the horizon would pass commits that are recent
// in real time (rule T9).
type horizonWait struct {
	observed kv.Timestamp // the loop's newest observed timestamp, as of the time at
	at       kv.Instant
	until    kv.Instant
}

// stepMin is the smallest forward jump of cluster time that pauses the outcome horizon. Smaller
// jumps do not matter, because the outcomes of commits are kept for ten minutes.
const stepMin = time.Minute

// refresh detects a jump in cluster time by comparing the observed timestamps with the monotonic
// clock.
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

// retention holds the retention, auto-compaction and quota settings received from the core, and the
// times at which to act on them next.
type retention struct {
	at       kv.Instant
	ceiling  kv.Timestamp // upper bound for the GC threshold; 0 until the core has sent one
	revision kv.Revision
	own      map[kv.KeyspaceID]time.Duration // retention of the keyspaces that override the default

	expiry      kv.KeyspaceID // keyspace of the expiry index; 0 if there is none
	coreVoters  []kv.NodeID
	quotas      bool // at least one keyspace has a quota
	compactions map[kv.KeyspaceID]kv.AutoCompaction
	upkeepAt    kv.Instant
}

// update applies a Retain message from the core. Its ceiling, the upper bound for the GC threshold,
// stays valid forever, so the highest one applies, whichever leader sent it. For the keyspace
// settings, the highest revision wins.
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

// retentionOf returns how long a keyspace retains old versions.
func (k *garbageCollection) retentionOf(id kv.KeyspaceID) time.Duration {
	if d := k.retention.own[id]; d != 0 {
		return d
	}
	if k.loop.cfg.Retention != 0 {
		return k.loop.cfg.Retention
	}
	return RetentionDefault
}

// CollectTask is background work on one replica's data: one bounded step of garbage collection, a
// size measurement, or a search for a split key. Garbage collection deletes only versions that no
// permitted read can see, so each replica runs it independently.
type CollectTask struct {
	partition kv.PartitionID
	rep       *replica
	args      mvcc.GCArgs
	result    mvcc.GCResult
	measure   bool
	review    bool // the measurement checks how much garbage the last pass left
	size      mvcc.Measured
	extras    extras
	middle    *middle // if set, the task searches for a split key
	err       error
}

// Partition returns the partition that the task works on.
func (t *CollectTask) Partition() kv.PartitionID { return t.partition }

// Run executes the task. Call it outside the event loop.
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

// collecting is the garbage collection state of one replica. Measurements drive it. If there is
// enough garbage below the GC threshold, a fast pass reads only the blocks known to contain
// garbage. If that pass leaves too much behind, a full pass reads everything.
type collecting struct {
	done   kv.Timestamp // GC threshold up to which collection is sufficiently complete
	review kv.Timestamp // threshold of a fast pass whose remaining garbage is not measured yet; 0 if none
	full   bool         // the fast pass left enough garbage to justify a full pass
	busy   bool
}

// tick advances the outcome horizon and the GC threshold of the partitions that this loop leads,
// and starts garbage collection on replicas whose applied threshold has advanced.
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
			// The stored counters may be very old, so measure the replica.
			k.sizes.changed(r)
		}
		if r.leading && r.timestamped != nil && k.loop.now >= k.horizon.until {
			k.advance(r)
		}
		k.collect(r)
	}
}

// advance raises a partition's outcome horizon and GC threshold in steps. It raises the horizon
// until it has passed the latest write, and the threshold while there is garbage to collect. After
// that it proposes nothing, so the partition can sleep.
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

// worthwhile reports whether the given number of garbage versions justifies a collection pass, by
// either their count or their estimated size relative to the measurement m.
func worthwhile(garbage int64, m *mvcc.Measured) bool {
	all := m.Keys + m.Garbage
	return garbage > 0 && (all <= mvcc.GCExaminedDefault || garbage*garbageShare >= all || garbage*(m.OldBytes/max(m.Garbage, 1))*garbageShare > m.Bytes+m.OldBytes)
}

// ago returns the timestamp d before the newest observed timestamp, or 0 if there is none.
func (k *garbageCollection) ago(d time.Duration) kv.Timestamp {
	if ms := k.loop.observed.UnixMillis() - d.Milliseconds(); ms > 0 {
		return kv.MakeTimestamp(ms, 0)
	}
	return 0
}

// collect starts a garbage collection pass if one is worthwhile. It first has the replica measured
// at the current GC threshold.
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
		args: mvcc.GCArgs{Span: r.group.Descriptor().Span, Threshold: r.applied.gc, Full: full, Partition: r.group.Partition()},
	})
}

// Collection tracks the progress of CollectNow. Start with the zero value.
type Collection struct {
	commit    kv.LogIndex  // commit index at the first call to CollectNow
	threshold kv.Timestamp // GC threshold after that index was applied
	known     bool
}

// CollectNow garbage-collects a replica without waiting for a measurement, up to the GC threshold
// that was committed at the first call. Call it repeatedly with the same c until it returns true.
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

// reviewed decides from a measurement whether the last pass left enough garbage to need a full
// pass.
func (c *collecting) reviewed(t *CollectTask) {
	if !t.review || t.args.Threshold != c.review {
		return // the measurement started before the pass ended
	}
	c.review = 0
	c.full = worthwhile(t.size.Due, &t.size)
}

// collected handles a completed garbage collection step and starts the next one, until the whole
// span is done.
func (k *garbageCollection) collected(r *replica, t *CollectTask) (failed bool) {
	if own := r.group.Descriptor().Span; t.err == nil && len(t.result.Resume) > 0 && own.Contains(t.result.Resume) {
		// The partition may have been split in the meantime.
		t.args.Span = kv.Span{Start: t.result.Resume, End: own.End}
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
	r.sizing.due = k.loop.now // the last measurement is now outdated
	k.sizes.changed(r)
	return false
}
