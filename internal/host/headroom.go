package host

import (
	"context"
	"fmt"
	"time"

	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// roomEvery is the interval between measurements of free space while data is written. It matches the
// interval of the heartbeats that carry the result.
const roomEvery = 100 * time.Millisecond

// headroom returns how many bytes of a disk new data must leave free. The space is needed for the
// next log segments, for flushes, and for compactions, which write their output before they delete
// their input.
func (s *Storage) headroom(diskBytes int64) int64 {
	if s.HeadroomBytes != 0 {
		return s.HeadroomBytes
	}
	segment := s.LogSegmentBytes
	setDefault(&segment, wal.SegmentBytesDefault)
	return min(2*segment+2*s.MemTableBytes+min(diskBytes/100, 1<<30), diskBytes/4)
}

// compactionBytes returns the free space that the engine can rely on for compactions, or 0 if it is
// unknown.
func (h *Host) compactionBytes() int64 {
	_, total, _ := datadir.DiskSpace(h.options.Data)
	return max(h.options.Storage.headroom(total), 0)
}

// DiskSpace returns the bytes available to this process and the total size of the disk that holds dir.
// Both are 0 if they are unknown.
func DiskSpace(dir string) (free, size int64) {
	free, size, _ = datadir.DiskSpace(dir)
	return free, size
}

// diskUse is a measurement of the disk that has the least space for new data.
type diskUse struct {
	headroom int64
	room     int64 // free bytes beyond the headroom, minus pending writes
}

// measureRoom measures the space for new data on the disks of the log and the engine, which may
// differ, and returns the smaller result. It returns nil if the space is unknown.
func (h *Host) measureRoom(r *running) (least *diskUse) {
	// Bytes that wait for the log count twice, because they are written to the engine too.
	pending := r.engine.UnflushedBytes() + r.applier.load() + 2*r.disk.load()
	for _, dir := range [...]string{datadir.LogDirName, datadir.StateDirName} {
		free, total, known := datadir.DiskSpace(h.dir.File(dir))
		if !known || total == 0 { // some network filesystems report no size
			continue
		}
		u := &diskUse{headroom: h.options.Storage.headroom(total)}
		u.room = max(free-pending-u.headroom, 0)
		if r.disk.health.full.Load() {
			u.room = 0 // any free space comes only from deleting the reserve file
		}
		if least == nil || u.room < least.room {
			least = u
		}
	}
	return least
}

// watchRoom reports the space available for new data to the loops until ctx is done. Leaders use it
// to reject writes that would consume the headroom (rule S14).
func (h *Host) watchRoom(ctx context.Context, r *running) {
	if h.options.Storage.HeadroomBytes == Off {
		return
	}
	for told := int64(-1); ; {
		u := h.measureRoom(r)
		r.use.Store(u)
		// Waking the loops dominates the cost of an idle node, so small changes are not reported.
		if u != nil && (told < 0 || max(u.room-told, told-u.room) > told/64) {
			told = u.room
			r.loops.every(func(n *node.Node, now kv.Instant) { n.Room(now, u.room) })
		}
		if !r.disk.lull.wait(ctx.Done(), roomEvery) {
			return
		}
	}
}

// problems returns a problem if the disk has no space for new data, or a warning if it has little.
func (u *diskUse) problems() []kv.Problem {
	const remedy = "free disk space, add nodes, drop a keyspace, or delete keys"
	switch {
	case u == nil:
	case u.room == 0:
		return []kv.Problem{{Sort: kv.ProblemSpace, Text: fmt.Sprintf(
			"its disk is full except for the headroom of %d MiB, and partitions with a majority of replicas on full disks reject new data; %s",
			u.headroom>>20, remedy)}}
	case u.room < u.headroom/2:
		return []kv.Problem{{
			Sort: kv.ProblemNodes,
			Text: fmt.Sprintf("its disk is nearly full, with space for %d MiB of new data; %s", u.room>>20, remedy),
		}}
	}
	return nil
}

// OutOfSpace reports whether a partition rejects new data because its replicas lack disk space. It
// returns false if this node has no replica of the partition.
func (h *Host) OutOfSpace(ctx context.Context, p kv.PartitionID) bool {
	r := h.running.Load()
	if r == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	return askLoop(ctx, r, p, func(n *node.Node) bool { return n.OutOfSpace(p) })
}
