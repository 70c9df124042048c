package wal

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// bufferKeepMax is the largest encoding buffer that is retained for the next Write.
const bufferKeepMax = 8 << 20

// pageBytes is the usual size of a filesystem's blocks and of the kernel's pages.
const pageBytes = 4096

// zeroPad supplies the zeros that fill a page.
var zeroPad [pageBytes]byte

// undo holds a group's previous state, to be restored if a Write fails.
type undo struct {
	group kv.PartitionID
	t     *tracker // nil if the group did not exist
	was   tracker
}

// Write appends the batch with a single write. If sync is set, it also makes the batch and all
// earlier writes durable. For each Append, it returns the positions of the entries followed by the
// position of the record. Pass them to View.Stored.
//
// An error of kind DiskFull, Invalid or Limit means that nothing was written, so all or part of the
// batch may be retried. After a failed sync, the log rejects all writes.
func (l *Log) Write(batch []Append, sync bool) ([][]Position, error) {
	if err := l.fault.get(); err != nil {
		return nil, err
	}
	var out [][]Position
	if len(batch) > 0 {
		if err := checkBatchBytes(batch); err != nil {
			return nil, err
		}
		var err error
		if out, err = l.write(batch); err != nil {
			return nil, err
		}
	}
	if sync {
		if err := l.syncAndMark(); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// syncAndMark makes all previous writes durable, and then appends a mark frame that says so (rule 55).
// The frame needs no sync of its own. It outlasts the process in the page cache, and reaches the device
// with the next sync or the kernel's writeback.
func (l *Log) syncAndMark() error {
	unmarked := l.end.synced < l.end.next
	if err := l.sync(); err != nil {
		return err
	}
	if !unmarked {
		return nil
	}
	f := l.encodeMark()
	if l.fits(0) {
		// The records are durable, so the caller must not retry them. The next write meets an error that lasts.
		_ = l.writeBuffer(&f)
	}
	return nil
}

// encodeMark puts a mark frame into the buffer.
func (l *Log) encodeMark() frame {
	l.enc.reset(l.end.off, l.end.segment.seed)
	f := l.frame(frameMark, l.end.prev)
	l.enc.endFrame(l.enc.beginFrame(), &f)
	return f
}

func checkBatchBytes(batch []Append) error {
	total := int64(0)
	for i := range batch {
		total += recordHeadMax + alignBytes + int64(len(batch[i].Entries))*entryHeaderBytes
		for j := range batch[i].Entries {
			total += int64(len(batch[i].Entries[j].Data))
		}
	}
	if total > BatchBytesMax {
		return kv.LimitError("BatchBytesMax", BatchBytesMax, total, "write fewer entries at a time")
	}
	return nil
}

func (l *Log) write(batch []Append) ([][]Position, error) {
	out, entries := newPositions(batch)
	last, err := l.encode(batch, out)
	// The batch must leave room for the mark frame that follows its sync. If it does not fit, it is
	// encoded again, because its checksums depend on the segment and the offset. The trackers are
	// rolled back first, since the closing directory must not count records that come after it.
	if err == nil && !l.fits(frameHeaderBytes) {
		l.rollback()
		if err = l.roll(len(l.enc.buf) + frameHeaderBytes + 2*l.directoryBytes(len(batch))); err == nil {
			last, err = l.encode(batch, out)
			invariant.Check(err != nil || l.fits(frameHeaderBytes),
				"a batch of %d bytes does not fit in a new segment of %d", len(l.enc.buf), l.end.segment.size)
		}
	}
	if err == nil {
		err = l.writeBuffer(&last)
	}
	if err != nil {
		l.rollback()
		return nil, err
	}
	l.undo = l.undo[:0]
	l.stats.add(func(s *Stats) {
		s.Records += uint64(len(batch))
		s.Entries += uint64(entries)
		s.Groups = len(l.groups)
	})
	return out, nil
}

// newPositions allocates the result of a Write, with one backing array for all positions, and
// returns it with the number of entries.
func newPositions(batch []Append) ([][]Position, int) {
	entries := 0
	for i := range batch {
		entries += len(batch[i].Entries)
	}
	flat := make([]Position, entries+len(batch))
	out := make([][]Position, len(batch))
	for i := range batch {
		n := len(batch[i].Entries) + 1
		out[i] = flat[:n:n]
		flat = flat[n:]
	}
	return out, entries
}

// encode encodes the batch's frame into the buffer, preceded by the opening frames if the segment
// is empty. It also updates the trackers, which rollback can undo.
func (l *Log) encode(batch []Append, out [][]Position) (frame, error) {
	f := l.beginBuffer()
	at := l.enc.beginFrame()
	for i := range batch {
		a := &batch[i]
		t, err := l.stage(a)
		if err != nil {
			return f, err
		}
		hasState := t.apply(a)
		if hasState {
			t.stateSegment = l.end.segment.number
		}
		l.enc.record(a, t.sequence, &t.state, hasState, out[i])
		for j := range out[i] {
			out[i][j].Segment = l.end.segment.number
		}
	}
	f = l.frame(frameBatch, f.crc)
	f.count = uint32(len(batch))
	l.enc.endFrame(at, &f)
	return f, nil
}

// stage validates a, saves the previous state of its group's tracker for rollback, and returns the
// tracker.
func (l *Log) stage(a *Append) (*tracker, error) {
	t := l.groups[a.Group]
	if t == nil {
		if len(l.groups) >= GroupsMax {
			return nil, kv.LimitError("GroupsMax", GroupsMax, int64(len(l.groups))+1,
				"remove deleted groups with MarkForget")
		}
		t = new(tracker)
		if err := t.check(a); err != nil {
			return nil, err
		}
		l.undo = append(l.undo, undo{group: a.Group})
		l.groups[a.Group] = t
	} else {
		if err := t.check(a); err != nil {
			return nil, err
		}
		l.undo = append(l.undo, undo{group: a.Group, t: t, was: *t})
	}
	if a.Mark.Kind == MarkForget {
		delete(l.groups, a.Group)
	}
	return t, nil
}

// rollback restores the trackers, newest change first.
func (l *Log) rollback() {
	for i := len(l.undo) - 1; i >= 0; i-- {
		u := &l.undo[i]
		if u.t == nil {
			delete(l.groups, u.group)
			continue
		}
		*u.t = u.was
		l.groups[u.group] = u.t
	}
	l.undo = l.undo[:0]
}

// frame returns the header for a frame whose predecessor has the checksum prev.
func (l *Log) frame(t frameType, prev uint32) frame {
	return frame{typ: t, first: l.end.next, synced: l.end.synced, base: l.base, prev: prev}
}

// beginBuffer resets the buffer and, if the segment is empty, adds a mark frame and the opening
// directory. The mark frame duplicates the directory's header fields in case that header is
// corrupted. The crc of the returned frame is the next frame's prev.
func (l *Log) beginBuffer() frame {
	l.enc.reset(l.end.off, l.end.segment.seed)
	f := frame{crc: l.end.prev}
	if !l.end.fresh {
		return f
	}
	f = l.frame(frameMark, f.crc)
	l.enc.endFrame(l.enc.beginFrame(), &f)
	return l.directory(frameOpening, f.crc)
}

// directory appends a directory frame that lists all groups.
func (l *Log) directory(t frameType, prev uint32) frame {
	at := l.enc.beginFrame()
	for _, g := range slices.Sorted(maps.Keys(l.groups)) {
		t := l.groups[g]
		d := directoryEntry{
			group: g, sequence: t.sequence, low: t.state.low,
			replica: t.state.replica, tombstone: t.state.tombstone, damaged: t.damaged,
		}
		l.enc.buf = d.append(l.enc.buf)
	}
	f := l.frame(t, prev)
	f.count = uint32(len(l.groups))
	l.enc.endFrame(at, &f)
	return f
}

// directoryBytes returns the size that a directory frame would have with the current groups plus
// more additional ones.
func (l *Log) directoryBytes(more int) int {
	return frameHeaderBytes + (len(l.groups)+more)*directoryEntryBytes
}

// fits reports whether the current segment has space for the buffer, more bytes and a closing directory.
func (l *Log) fits(more int) bool {
	return !l.end.sealed && int64(l.end.off)+int64(len(l.enc.buf)+more+l.directoryBytes(0)) <= l.end.segment.size
}

// roll seals the current segment and switches to a new one with space for at least n bytes of
// frames.
func (l *Log) roll(n int) error {
	size := int64(headerBytes+frameHeaderBytes+n+headerBytes-1) &^ (headerBytes - 1)
	if size > segmentMax {
		return kv.LimitError("BatchBytesMax", BatchBytesMax, int64(n), "write fewer entries at a time")
	}
	// Prepare before sealing. If the disk is full, the current segment then stays open for smaller
	// writes, such as the mark frame that allows old segments to be released.
	if err := l.files.prepare(size); err != nil {
		return err
	}
	if err := l.seal(); err != nil {
		return err
	}
	l.enterNext()
	return nil
}

// seal ends the current segment with its closing directory, and syncs it.
func (l *Log) seal() error {
	if !l.end.sealed {
		l.enc.reset(l.end.off, l.end.segment.seed)
		f := l.directory(frameClosing, l.end.prev)
		if err := l.writeBuffer(&f); err != nil {
			return err
		}
		l.end.sealed = true
	}
	return l.sync()
}

// enterNext moves the end of the log to the start of the prepared segment.
func (l *Log) enterNext() {
	invariant.Check(l.end.sealed && l.end.synced == l.end.next,
		"log segment %d must be sealed and durable before the next one receives writes", l.end.segment.number)
	s := l.files.take()
	l.end.segment = s
	l.end.off = headerBytes
	l.end.wipe = 0
	l.end.fresh = true
	l.end.sealed = false
	l.damageUnlisted = false
	l.stats.add(func(st *Stats) { st.Segment = s.number })
}

// mark writes and syncs a mark frame, a frame without a body. It persists the next record number,
// the number up to which records are durable, and the oldest needed segment.
func (l *Log) mark() error {
	if err := l.sync(); err != nil { // sync first, so that the mark frame declares all earlier records durable
		return err
	}
	if !l.end.fresh {
		f := l.encodeMark()
		if l.fits(0) {
			return l.writeSync(&f)
		}
		if err := l.roll(2 * l.directoryBytes(0)); err != nil {
			return err
		}
	}
	f := l.beginBuffer() // in an empty segment, this adds a mark frame and the opening directory
	return l.writeSync(&f)
}

func (l *Log) writeSync(f *frame) error {
	if err := l.writeBuffer(f); err != nil {
		return err
	}
	return l.sync()
}

// writeBuffer writes the buffer, whose last frame is f. If it fails, the end of the log does not
// move.
func (l *Log) writeBuffer(f *frame) error {
	e := &l.end
	// A failed write may have left valid records that the caller was told are not written. A
	// shorter write would not cover them all, and recovery could find the rest.
	if err := l.erase(e.segment, e.off, e.wipe); err != nil {
		return err
	}
	e.wipe = 0
	n := uint32(len(l.enc.buf))
	// Fill a new page completely. If it is not cached, the kernel would otherwise read it first.
	// The body of a staged frame follows the buffer in the file, and must not be overwritten.
	if page := (e.off + n - 1) &^ (pageBytes - 1); page >= e.off && f.end() == e.off+n {
		l.enc.buf = append(l.enc.buf, zeroPad[:min(int64(page)+pageBytes, e.segment.size)-int64(e.off+n)]...)
	}
	if _, err := e.segment.file.WriteAt(l.enc.buf, int64(e.off)); err != nil {
		e.wipe = e.off + uint32(len(l.enc.buf))
		return writeError(fmt.Sprintf("writing %d bytes to log segment %d", len(l.enc.buf), e.segment.number), err)
	}
	e.off += n
	e.prev = f.crc
	e.next = f.next()
	e.fresh = false
	l.short = false
	if f.typ != frameMark { // marks would halve the average size of a write
		l.files.wrote(int(n))
		l.stats.add(func(s *Stats) {
			s.Writes++
			s.WrittenBytes += uint64(n)
		})
	}
	if cap(l.enc.buf) > bufferKeepMax {
		l.enc.buf = nil
	}
	return nil
}

// sync makes all previous writes durable.
func (l *Log) sync() error {
	if err := l.end.segment.file.Sync(); err != nil {
		return l.fault.set(fmt.Sprintf("log segment %d", l.end.segment.number), err)
	}
	l.end.synced = l.end.next
	l.stats.add(func(s *Stats) {
		s.Syncs++
		s.Durable = l.end.synced
	})
	return l.writeEnd()
}
