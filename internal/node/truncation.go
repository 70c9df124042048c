package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// logTruncation discards the log entries of this loop's partitions that are no longer needed.
type logTruncation struct {
	loop       *loop
	creations  *creations
	tombstones *tombstones
	health     *health
	space      *space
	at         kv.Instant // time of the next check
	released   uint64     // segments below this one have been released
	newest     uint64     // newest segment known to this loop
	appended   int64      // bytes that this loop has written to the log since the last flush
	flushedIn  uint64     // the newest segment at the last flush; 0 before the first
	flushing   bool       // a requested engine flush has not completed yet
	room       int64      // free bytes on the log's disk; 0 if unknown
	data       int64      // estimated size of all replicas, including old versions
}

// Flushed is the applied index of one partition that an engine flush made durable.
type Flushed struct {
	Partition kv.PartitionID
	Applied   kv.LogIndex
}

const keepInterval = kv.Instant(time.Second)

// flushed truncates the logs up to the indexes that the engine has flushed.
func (t *logTruncation) flushed(flushed []Flushed) {
	t.flushing = false
	t.appended = 0
	t.flushedIn = t.newest
	t.tombstones.forget(flushed)
	for _, f := range flushed {
		if r := t.loop.replicas[f.Partition]; r != nil {
			r.applied.flushed = max(r.applied.flushed, f.Applied)
			t.truncate(r)
		}
	}
	t.release()
}

// grew records the newest log segment.
func (t *logTruncation) grew(segment uint64) { t.newest = max(t.newest, segment) }

// wrote counts the bytes of a log write.
func (t *logTruncation) wrote(a *replication.Append) {
	for i := range a.Log.Entries {
		t.appended += int64(len(a.Log.Entries[i].Data))
	}
}

func (t *logTruncation) setRoom(free int64) { t.room = max(free, 1) }

// oldest returns the lowest log segment that any group of this loop needs.
func (t *logTruncation) oldest() uint64 {
	oldest := t.creations.oldestSegment()
	for _, g := range t.loop.groups.Groups() {
		oldest = min(oldest, g.View().OldestSegment())
	}
	return oldest
}

// tick checks once per second whether to flush the engine and which log segments can be released.
func (t *logTruncation) tick() {
	if t.loop.now < t.at {
		return
	}
	t.at = t.loop.now + keepInterval
	t.estimateDataSize()
	// Tombstones, including those found at startup, also need a flush.
	if t.unflushed() > t.loop.cfg.LogKeepBytes || t.tombstones.needFlush() {
		t.flushEngine()
	}
	t.release()
}

// unflushed returns a lower bound on the growth of the log since the last flush, whoever started
// that. Loop 0 counts the segments that all loops have filled, including those of earlier runs.
func (t *logTruncation) unflushed() int64 {
	if t.loop.id.Loop != 0 {
		return t.appended
	}
	since := t.flushedIn
	if since == 0 {
		since = min(t.oldest(), t.newest)
	}
	// Only the segments strictly between the two are known to have been filled since then.
	return max(t.appended, (int64(t.newest-since)-1)*t.segmentBytes())
}

// flushEngine requests an engine flush, so that the log can be truncated.
func (t *logTruncation) flushEngine() {
	if !t.flushing {
		t.flushing = true
		t.tombstones.flushStarted()
		t.loop.out.FlushEngine = true
	}
}

// release releases the segments that no group of this loop needs. If a group pins an old segment
// with only a few records, it rewrites them at the end of the log (rule S5).
func (t *logTruncation) release() {
	const checkpointsMax = 64 // maximum number of groups whose records one call rewrites
	oldest := t.oldest()
	// No segment is needed. Writes in flight go to the newest segment or a later one.
	if oldest == wal.SegmentNone {
		oldest = t.newest
	}
	if oldest > t.released {
		t.released = oldest
		t.loop.out.ReleaseLog = oldest
	}
	left := checkpointsMax
	for _, g := range t.loop.groups.Groups() {
		v := g.View()
		if left == 0 || v.OldestSegment() != oldest || t.newest <= oldest+segmentsKept {
			continue
		}
		// Entries that were recent at the last flush may be old by now.
		t.truncate(t.loop.replicas[g.Partition()])
		if v.LiveBytes() < checkpointBytesMax && g.Checkpoint() || g.WriteLowWater() {
			left--
		}
	}
}

// checkpointBytesMax is the size limit for rewriting a group's live records at the end of the log.
const checkpointBytesMax = 64 << 10

// segmentsKept is how many segments a group's oldest record may lag behind the newest segment
// before it is rewritten.
const segmentsKept = 2

// The log retains entries for followers that lag behind, and for a snapshot in flight it retains
// the entries after the snapshot's index. Otherwise, under load, each snapshot would be outdated on
// arrival and be followed by another one forever. The retained size is limited by:
//
//   - the size of this node's data, because catching up on more than that is no cheaper than a new
//     snapshot, and writers that produce so much during a transfer outpace it anyway;
//   - the free space on the log's disk, half of which is left unused;
//   - log-keep-bytes, for an unreachable follower, which may stay away indefinitely.
//
// Only the free space limits a partition whose own entries are cheaper than a copy of it, until its
// follower has stood still for as long as the core takes to replace a node. The same
// holds for the new replica of a membership change, for which the writers are slowed down instead
// (rule S25), and for a voter that one snapshot did not help (rule S26). A change that makes no progress
// times out, and so does the rescue of a voter.
const (
	replayCost     = 2       // the cost of replaying a byte of the log, relative to that of copying a byte
	logWaitFlushes = 4       // bytes kept for a lagging follower, as a multiple of log-keep-bytes
	logWaitEntries = 1 << 21 // entries kept per partition; each takes 32 bytes of memory
)

// Every replica, leader or not, retains its most recent entries, because a future leader needs them
// for followers that were briefly unavailable. A follower or a freshly started replica has no way
// of knowing which entries the others lack.
const (
	recentSegments = 2       // log segments kept, including the current one; startup reads this much
	recentEntries  = 1 << 16 // entries kept per partition; each takes 32 bytes of memory
)

// lastOldIndex returns the index of the last entry that is not retained as recent. If the disk is
// short of space, no entries count as recent.
func (t *logTruncation) lastOldIndex(v *wal.View) kv.LogIndex {
	if t.health.full() || t.room > 0 && t.room < recentSegments*t.segmentBytes() {
		return v.LastIndex()
	}
	recent := v.FirstIn(t.newest + 1 - min(t.newest, recentSegments))
	return max(recent-1, v.LastIndex()-min(v.LastIndex(), recentEntries))
}

// truncate discards the log entries that no replica needs: those that are not recent, are applied
// and flushed locally, and have reached every follower that the log still waits for.
func (t *logTruncation) truncate(r *replica) {
	g := r.group
	if r.applied.flushed == 0 || g.Installing() {
		return
	}
	to := min(r.applied.flushed, t.lastOldIndex(g.View()))
	// behind cannot name a follower whose position is unknown, so keep everything while that is
	// cheap.
	if to >= g.View().FirstIndex() && t.lagUnknown(g) && t.cheaperThanCopy(r) {
		return
	}
	// Discard what the slowest follower has, and stop there if the rest is affordable. Otherwise
	// give that follower up, which then needs a snapshot, and try the next one.
	for _, f := range t.behind(r, to) {
		g.Compact(f.Has)
		if t.isRebuilt(r, f) && t.fits(g.View()) {
			return
		}
		if t.cheaperThanCopy(r) || !t.keptTooLong(r, f.SnapshotPending || f.Streaming) {
			return
		}
		if f.SnapshotPending && f.Replica != 0 {
			t.loop.out.Warnings = append(t.loop.out.Warnings, t.outdatedWarning(r, f.Replica))
		}
	}
	g.Compact(to)
}

// isRebuilt reports whether f is the new replica of r's membership change or a voter that is being
// rescued, on a node that responds and has free space.
func (t *logTruncation) isRebuilt(r *replica, f replication.FollowerLog) bool {
	n := r.group.NodeOf(f.Replica)
	added := f.Learner && r.change != nil && n == r.change.add
	return (added || !f.Learner && r.rescues.active(t.loop.now, f.Replica)) && t.space.of(n) > 0
}

// lagUnknown reports whether another replica may lack entries without this one knowing which. A
// follower never knows, and may be the leader when an absent replica returns. A leader knows once
// it has had a response in its term.
func (t *logTruncation) lagUnknown(g *replication.Group) (unknown bool) {
	if !g.Leads() {
		return slices.ContainsFunc(g.Descriptor().Replicas, func(x kv.Replica) bool { return t.space.of(x.Node) < 0 })
	}
	g.FollowerLogs(func(f replication.FollowerLog) { unknown = unknown || f.Match == 0 && !f.SnapshotPending })
	return unknown
}

// logWait records since when the log of a replica has been kept from an index for another replica.
type logWait struct {
	first kv.LogIndex
	since kv.Instant
}

// cheaperThanCopy reports whether a partition's log should be kept however much the others write.
func (t *logTruncation) cheaperThanCopy(r *replica) bool {
	v := r.group.View()
	// The first index advances whenever the slowest follower does. One that stands still for as
	// long as the core takes to declare a node dead is not worth waiting for.
	if r.logWait.first != v.FirstIndex() {
		r.logWait = logWait{v.FirstIndex(), t.loop.now}
	}
	dead := t.loop.now > r.logWait.since.Add(t.loop.deadAfter())
	return !dead && t.fits(v) && replayCost*v.LiveBytes() <= r.stored()
}

func (l *loop) deadAfter() time.Duration { return cmp.Or(l.cfg.Core.DeadAfter, core.DeadAfterDefault) }

// fits reports whether the disk and the memory have room for a group's log.
func (t *logTruncation) fits(v *wal.View) bool {
	return !t.health.full() && v.LastIndex()-v.FirstIndex() <= logWaitEntries && (t.room == 0 || t.pinned(v) <= t.room)
}

// behind returns the followers that lack entries up to index to and can still catch up from the
// log, the furthest behind first.
//
// While the group has a learner, every replica retains its whole log, because a new leader would
// not know the index of a snapshot that its predecessor sent. The result represents this as a
// follower with replica ID 0.
func (t *logTruncation) behind(r *replica, to kv.LogIndex) (all []replication.FollowerLog) {
	g, first := r.group, r.group.View().FirstIndex()
	if len(g.Conf().Learners) > 0 {
		all = append(all, replication.FollowerLog{Has: first - 1, SnapshotPending: true})
	}
	if !g.Leads() {
		return all
	}
	g.FollowerLogs(func(f replication.FollowerLog) {
		if f.Has+1 >= first && f.Has < to {
			all = append(all, f)
		}
	})
	slices.SortFunc(all, func(a, b replication.FollowerLog) int { return cmp.Compare(a.Has, b.Has) })
	return all
}

// keptTooLong reports whether the log retained for a follower has exceeded its limit. catchesUp
// distinguishes a follower that is catching up from one that is unreachable.
func (t *logTruncation) keptTooLong(r *replica, catchesUp bool) bool {
	return t.health.full() || t.kept(r, catchesUp) > 1
}

// kept returns the size of the log that is retained for a follower, as a fraction of its limit.
func (t *logTruncation) kept(r *replica, catchesUp bool) float64 {
	v := r.group.View()
	byEntries := float64(v.LastIndex()+1-v.FirstIndex()) / logWaitEntries
	byBytes := float64(t.pinned(v)) / float64(max(t.waitMax(catchesUp), 1))
	return max(byEntries, byBytes)
}

// pinned returns how many bytes of the shared log a group's entries keep from being released.
//
// That can far exceed the size of the entries. Segments are released oldest first, so one old entry
// keeps everything that all partitions have written since.
func (t *logTruncation) pinned(v *wal.View) int64 {
	segment := v.FirstSegment()
	// A group's few live records get rewritten at the end of the log, so they pin no segment.
	if segment == 0 || v.LiveBytes() < checkpointBytesMax {
		return 0
	}
	return int64(t.newest-min(segment, t.newest)) * t.segmentBytes()
}

func (t *logTruncation) segmentBytes() int64 {
	return cmp.Or(t.loop.cfg.LogSegmentBytes, wal.SegmentBytesDefault)
}

// waitMax returns how many bytes of the log, which all loops share, may be retained for a follower.
func (t *logTruncation) waitMax(catchesUp bool) int64 {
	most := logWaitFlushes * t.loop.cfg.LogKeepBytes
	if catchesUp {
		most = max(most, t.data*int64(t.loop.id.Loops))
	}
	if t.room > 0 {
		most = min(most, t.room)
	}
	return most
}

// estimateDataSize estimates the total size of this loop's replicas. It includes old versions,
// because snapshots contain them too.
func (t *logTruncation) estimateDataSize() {
	t.data = 0
	for _, g := range t.loop.groups.Groups() {
		t.data += t.loop.replicas[g.Partition()].stored()
	}
}

// outdatedWarning returns the operator warning for a snapshot that may be outdated when it arrives.
func (t *logTruncation) outdatedWarning(r *replica, to kv.ReplicaID) string {
	return fmt.Sprintf("the log is no longer retained for the snapshot of partition %d being sent to node %d, "+
		"because the log is too long or its disk is full; "+
		"another snapshot may be needed. Raise snapshot-bytes-per-second or reduce writes until the transfer completes",
		r.group.Partition(), r.group.NodeOf(to))
}
