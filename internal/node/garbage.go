package node

import (
	"cmp"
	"time"

	"github.com/kvd-db/kvd/internal/core"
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
)

// garbageCollection decides how long old versions are retained and deletes them afterwards.
type garbageCollection struct {
	loop      *loop
	sizes     *sizes
	retention *retention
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
	// gained is how many milliseconds more cluster time has advanced than this node's monotonic
	// clock.
	gained := l.observed.UnixMillis() - h.observed.UnixMillis() - time.Duration(l.now-h.at).Milliseconds()
	if h.observed != 0 && gained > max(stepMin, l.cfg.Core.ClockJumpMax).Milliseconds() {
		h.until = l.now.Add(kv.OutcomeHorizon)
	}
	h.observed = l.observed
	h.at = l.now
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
	x.expiry = r.Expiry
	x.coreVoters = r.CoreVoters
	x.quotas = r.Quotas
	x.compactions = make(map[kv.KeyspaceID]kv.AutoCompaction, len(r.Compactions))
	for _, c := range r.Compactions {
		x.compactions[c.Keyspace] = c.Keep
	}
	x.revision = r.Revision
	x.own = make(map[kv.KeyspaceID]time.Duration, len(r.Retentions))
	for _, k := range r.Retentions {
		x.own[k.Keyspace] = k.Retention
	}
}

// of returns how long a keyspace retains old versions, given the node's Config.Retention.
func (x *retention) of(id kv.KeyspaceID, configured time.Duration) time.Duration {
	return cmp.Or(x.own[id], configured, RetentionDefault)
}

// gcState is the garbage collection state of one replica.
type gcState struct {
	// threshold is the GC threshold of the next pass. It follows the applied one only once per
	// retain interval, because automatic compaction moves that every second.
	threshold kv.Timestamp
	done      kv.Timestamp // the threshold of the last complete pass
}

// dueGarbage returns the garbage that the last pass has counted and the next one will delete.
func (r *replica) dueGarbage() mvcc.Tally {
	if r.garbage.threshold <= r.garbage.done {
		return mvcc.Tally{}
	}
	return r.sizing.found.DueAt(r.garbage.threshold)
}

// tick advances the outcome horizon and the GC threshold of the partitions that this loop leads,
// and makes the replicas whose applied threshold has advanced candidates for a pass.
func (k *garbageCollection) tick() {
	k.horizon.refresh(k.loop)
	k.upkeep()
	x := k.retention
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
		if r.leading && r.timestamped != nil && k.loop.now >= k.horizon.until {
			k.advance(r, r.sizing.found.Since, r.sizing.found.Until)
		}
		r.garbage.threshold = r.applied.gc
		if r.garbage.threshold > r.garbage.done {
			k.sizes.changed(r)
		}
	}
}

// advance raises a partition's outcome horizon and GC threshold in steps. It raises the horizon
// until it has passed the latest write, and the threshold until it has passed all garbage. After
// that it proposes nothing, so the partition can sleep. The garbage arose from since to until.
func (k *garbageCollection) advance(r *replica, since, until kv.Timestamp) (raise bool) {
	keep := k.retention.of(r.group.Descriptor().Keyspace, k.loop.cfg.Retention)
	stride := kv.MakeTimestamp(max(keep/strides, time.Second).Milliseconds(), 0)
	g := min(k.ago(keep), k.retention.ceiling)
	// Each raise is a log entry that wakes the partition, so it must be worth one: the threshold
	// gains more than a stride, the oldest garbage has outlived the retention, and the newest is
	// not below the threshold already.
	raise = g > r.applied.gc+stride && since <= g && until > r.applied.gc
	if h := k.ago(kv.OutcomeHorizon); h > r.applied.horizon+stride && (raise || r.applied.horizon < r.wrote) {
		r.timestamped.ProposeHorizon(h)
	}
	if raise {
		r.timestamped.ProposeGC(g)
	}
	if r.applied.horizon >= r.wrote {
		r.wrote = 0
	}
	return raise
}

// RaiseThreshold raises a partition's GC threshold as far as its retention and the holds allow,
// without waiting for a pass to find garbage. Call it repeatedly on the only node of a cluster
// until it returns true.
func (n *Node) RaiseThreshold(p kv.PartitionID) (done bool) {
	k := &n.maintenance.garbage
	k.horizon.refresh(k.loop)
	switch r := n.loop.replicas[p]; {
	case r == nil || r.timestamped == nil || n.loop.now < k.horizon.until:
		return true
	case k.retention.ceiling == 0:
		n.core.reports.to = 0 // the ceiling comes in response to a complete report
	case r.leading:
		return !k.advance(r, 0, mvcc.MaxTimestamp)
	default:
		r.group.Wanted()
	}
	return false
}

// ago returns the timestamp d before the newest observed timestamp, or 0 if there is none.
func (k *garbageCollection) ago(d time.Duration) kv.Timestamp {
	if ms := k.loop.observed.UnixMillis() - d.Milliseconds(); ms > 0 {
		return kv.MakeTimestamp(ms, 0)
	}
	return 0
}

// Collection tracks the progress of CollectNow. Start with the zero value.
type Collection struct {
	commit    kv.LogIndex  // commit index at the first call to CollectNow
	threshold kv.Timestamp // GC threshold after that index was applied
	known     bool
}

// CollectNow garbage-collects a replica without waiting for its next pass, up to the GC threshold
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
		c.threshold = r.applied.gc
		c.known = true
	}
	if r.garbage.done >= c.threshold {
		return true
	}
	if r.sizing.pass == nil {
		r.garbage.threshold = r.applied.gc
		n.maintenance.sizes.begin(r)
	}
	return false
}
