package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
	"github.com/kvd-db/kvd/wal"
)

// logTruncation cuts the log of this loop's partitions where nobody needs it any more.
type logTruncation struct {
	loop       *loop
	creations  *creations
	tombstones *tombstones
	health     *health
	at         kv.Instant // next look at the log
	released   uint64     // segments below it were released
	newest     uint64     // segment, as far as it is known here
	appended   int64      // bytes handed to the log since the last flush request
	flushing   bool       // a flush was asked for and is not done
	room       int64      // free on its disk; 0 = not known
	data       int64      // bytes of all replicas with their old versions, about
}

// Flushed is what a flush of the engine made durable.
type Flushed struct {
	Partition kv.PartitionID
	Applied   kv.LogIndex
}

const keepInterval = kv.Instant(time.Second)

// flushed cuts the log up to what the engine has.
func (t *logTruncation) flushed(flushed []Flushed) {
	t.flushing = false
	t.tombstones.forget(flushed)
	for _, f := range flushed {
		if r := t.loop.replicas[f.Partition]; r != nil {
			r.applied.flushed = max(r.applied.flushed, f.Applied)
			t.truncate(r)
		}
	}
	t.release()
}

// grew notes which segment is the newest.
func (t *logTruncation) grew(segment uint64) { t.newest = max(t.newest, segment) }

// wrote notes what was handed to the log.
func (t *logTruncation) wrote(a *replication.Append) {
	for i := range a.Log.Entries {
		t.appended += int64(len(a.Log.Entries[i].Data))
	}
}

func (t *logTruncation) setRoom(free int64) { t.room = max(free, 1) }

// oldest is the lowest segment that any group of this loop needs.
func (t *logTruncation) oldest() uint64 {
	oldest := t.creations.oldestSegment()
	for _, g := range t.loop.groups.Groups() {
		oldest = min(oldest, g.View().OldestSegment())
	}
	return oldest
}

// tick looks, once a second, at which segments of the log can go.
func (t *logTruncation) tick() {
	if t.loop.now < t.at {
		return
	}
	t.at = t.loop.now + keepInterval
	t.estimateDataSize()
	if t.appended > t.loop.cfg.LogKeepBytes/int64(t.loop.id.Loops) || t.tombstones.wait() { // together the loops keep to it; tombstones found at the start wait, too
		t.flushEngine()
	}
	t.release()
}

// flushEngine asks for what was applied to become durable, so that the log can be cut.
func (t *logTruncation) flushEngine() {
	if !t.flushing {
		t.flushing, t.appended = true, 0
		t.tombstones.engineFlushes()
		t.loop.out.FlushEngine = true
	}
}

// release lets the segments go that no group of this loop needs, and writes the few records forward that
// hold one back (rule S5).
func (t *logTruncation) release() {
	const checkpointsMax = 64 // in one look
	oldest := t.oldest()
	if oldest == wal.SegmentNone { // nothing is needed: what is on its way to the log comes into the newest segment, or a later one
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
		t.truncate(t.loop.replicas[g.Partition()]) // what was recent at the last flush may not be any more
		if v.LiveBytes() < checkpointBytesMax && g.Checkpoint() || g.WriteLowWater() {
			left--
		}
	}
}

// checkpointBytesMax bounds the records of a group that are written forward.
const checkpointBytesMax = 64 << 10

// segmentsKept is how many segments a group's last write may lie behind before it is written forward.
const segmentsKept = 2

// The log waits for followers that do not have all of it yet: else a copy under load is followed by the next one, for
// ever. It waits for a copy from the index of its snapshot on. How long it may get follows from
//   - the data of this node: to catch up on more is no better than a new copy, and writers that write so much during a
//     copy are faster than it;
//   - the room on its disk, of which it leaves half;
//   - log-keep-bytes, for a follower that is away: nobody knows for how long.
const (
	logWaitFlushes = 4       // times log-keep-bytes
	logWaitEntries = 1 << 21 // of one partition: each takes 32 bytes of memory
)

// Every replica keeps its newest entries, whether it leads or not: the next leader needs them for those that were away for a
// moment. Nothing else tells a replica that does not lead, or has just started, what the others lack.
const (
	recentSegments = 2       // of the log, the current one included: a start reads that much
	recentEntries  = 1 << 16 // of one partition: each takes 32 bytes of memory
)

// old is the last entry of a replica that is not among those. Without room on the disk all are old.
func (t *logTruncation) old(v *wal.View) kv.LogIndex {
	if t.health.full() || t.room > 0 && t.room < recentSegments*t.segmentBytes() {
		return v.LastIndex()
	}
	recent := v.FirstIn(t.newest + 1 - min(t.newest, recentSegments))
	return max(recent-1, v.LastIndex()-min(v.LastIndex(), recentEntries))
}

// truncate forgets log entries that no replica needs any more: old, applied and flushed here, and known to every follower
// that the log may wait for.
func (t *logTruncation) truncate(r *replica) {
	g := r.group
	if r.applied.flushed == 0 || g.Installing() {
		return
	}
	to := min(r.applied.flushed, t.old(g.View()))
	for _, f := range t.behind(r, to) {
		g.Compact(f.Has)
		if !t.keptTooLong(r, f.Copying || f.Streaming) {
			return
		}
		if f.Copying && f.Replica != 0 {
			t.loop.out.Warnings = append(t.loop.out.Warnings, t.outdatedWarning(r, f.Replica))
		}
	}
	g.Compact(to)
}

// behind are the followers that lack entries up to an index and that the log can still wait for, the one that is farthest
// behind first. While a replica is being made, all stays that is there, on every node: a leader that begins meanwhile does not
// know of which index the copy is that the one before it has sent. That is replica 0.
func (t *logTruncation) behind(r *replica, to kv.LogIndex) (all []replication.FollowerLog) {
	g, first := r.group, r.group.View().FirstIndex()
	if len(g.Conf().Learners) > 0 {
		all = append(all, replication.FollowerLog{Has: first - 1, Copying: true})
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

// outlasts reports whether the log is kept for a follower of a partition for too long: for one that catches up, or one
// that is away.
func (t *logTruncation) keptTooLong(r *replica, catchesUp bool) bool {
	v := r.group.View()
	if t.health.full() || v.LastIndex()-v.FirstIndex() > logWaitEntries {
		return true
	}
	segment := v.FirstSegment()
	if segment == 0 || v.LiveBytes() < checkpointBytesMax { // it will be written forward
		return false
	}
	return int64(t.newest-min(segment, t.newest))*t.segmentBytes() > t.waitMax(catchesUp)
}

func (t *logTruncation) segmentBytes() int64 {
	return cmp.Or(t.loop.cfg.LogSegmentBytes, wal.SegmentBytesDefault)
}

// waitMax is how many bytes of the log, which all loops share, may be kept for a follower.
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

// weigh sums up what the replicas of this loop hold, with old versions, which are copied as well.
func (t *logTruncation) estimateDataSize() {
	t.data = 0
	for _, g := range t.loop.groups.Groups() {
		c := &t.loop.replicas[g.Partition()].applied.Counters
		t.data += c.Bytes + c.Garbage*(c.Bytes/max(c.Keys, 1))
	}
}

// outdatedWarning tells the operator of a copy that may have come too late.
func (t *logTruncation) outdatedWarning(r *replica, to kv.ReplicaID) string {
	return fmt.Sprintf("the log is kept no longer for the copy of partition %d on its way to node %d, since it is too long or its disk is full: "+
		"another copy may have to follow. Raise snapshot-bytes-per-second, or write less until the copy is there",
		r.group.Partition(), r.group.NodeOf(to))
}
