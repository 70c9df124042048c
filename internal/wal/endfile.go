package wal

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// endFile is a separate file that stores a lower bound on the end of the log. Without it, a log
// that has lost its newest segments would look like a valid shorter log, and the loss of votes and
// entries would go undetected.
//
// The file is written after the first sync of each segment, before any write in that segment is
// acknowledged, and when the log is closed. It never covers more than is durable, so it remains
// correct after a crash, or after a run of an older release that ignores the file. Writes alternate
// between two slots, because a crash can tear the slot being written.
//
// After a clean close, the file also stores the exact end of the log. No segment has data after
// that point and the page cache matches the disk, so the next Open reads only the written part. The
// exact end is trusted only if no other process has used the log since, because an older release
// appends to the log without updating the file.
type endFile struct {
	file    File // nil until the file could be created
	written durableEnd
	// segment is the segment for which a write of the file was last attempted.
	segment uint64
	slot    int64 // which of the file's two slots to write next
}

// durableEnd records that all records numbered below next were durable, and that the last of them
// is in segment.
type durableEnd struct {
	segment uint64
	next    uint64
	off     uint32 // offset of the log's end in segment; 0 unless the log was closed
	run     uint64 // the Options.Run value of the process that closed the log
}

// EndName is the name of the end file, which stores a lower bound on the end of the log.
const EndName = "end"

const (
	endMagic       = "kvd-end\n"
	endVersion     = 1
	endSlots       = 2
	endSlotStride  = 4096 // bytes; keeps the slots in different sectors
	endSlotBytes   = 44
	endClosedBytes = 16 // the exact end after a clean close; follows the bytes that older releases check
)

// after reports whether f was written later than g.
func (f durableEnd) after(g durableEnd) bool {
	return cmp.Or(cmp.Compare(f.next, g.next), cmp.Compare(f.run, g.run), cmp.Compare(f.segment, g.segment),
		cmp.Compare(f.off, g.off)) > 0
}

func (f durableEnd) encode(store uint64) []byte {
	b := make([]byte, endSlotBytes)
	copy(b, endMagic)
	binary.BigEndian.PutUint32(b[8:], endVersion)
	binary.BigEndian.PutUint64(b[16:], store)
	binary.BigEndian.PutUint64(b[24:], f.segment)
	binary.BigEndian.PutUint64(b[32:], f.next)
	binary.BigEndian.PutUint32(b[40:], checksum(0, b[:40]))
	if f.off != 0 {
		b = binary.BigEndian.AppendUint32(b, f.off)
		b = binary.BigEndian.AppendUint64(b, f.run)
		b = binary.BigEndian.AppendUint32(b, checksum(0, b))
	}
	return append(b, make([]byte, endSlotBytes+endClosedBytes-len(b))...)
}

// decodeDurableEnd decodes one slot. ok is false if the slot is invalid.
func decodeDurableEnd(b []byte) (f durableEnd, version uint32, store uint64, ok bool) {
	if len(b) < endSlotBytes || string(b[:8]) != endMagic || binary.BigEndian.Uint32(b[40:]) != checksum(0, b[:40]) {
		return f, 0, 0, false
	}
	f = durableEnd{segment: binary.BigEndian.Uint64(b[24:]), next: binary.BigEndian.Uint64(b[32:])}
	c := b[endSlotBytes:]
	if len(c) >= endClosedBytes && binary.BigEndian.Uint32(c[12:]) == checksum(0, b[:endSlotBytes+12]) {
		f.off = binary.BigEndian.Uint32(c)
		f.run = binary.BigEndian.Uint64(c[4:])
	}
	return f, binary.BigEndian.Uint32(b[8:]), binary.BigEndian.Uint64(b[16:]), true
}

// openEndFile loads the newest valid slot of the end file. A missing file or a file without a valid
// slot is not an error.
func (l *Log) openEndFile(names []string) error {
	k, path := &l.endFile, l.files.path(EndName)
	if !slices.Contains(names, EndName) {
		return nil
	}
	var err error
	if k.file, err = l.files.fs.Open(path); err != nil {
		return kv.Errorf(kv.Internal, "opening %s: %v", path, err)
	}
	content := make([]byte, endSlots*endSlotStride)
	readAll(k.file, content, 0)
	for slot := range int64(endSlots) {
		f, version, store, ok := decodeDurableEnd(content[slot*endSlotStride:])
		switch {
		case !ok:
		case version > endVersion:
			return kv.Errorf(kv.Denied, "%s has format %d, but this binary supports only formats up to %d; upgrade kvd",
				path, version, endVersion)
		case store != l.files.store:
			return kv.Errorf(kv.Invalid,
				"%s belongs to store %x, not to store %x; the directory contains the log of another store",
				path, store, l.files.store)
		case f.after(k.written):
			k.written = f
			k.slot = (slot + 1) % endSlots
		}
	}
	return nil
}

// writeEnd updates the end file after the first sync of a segment. If the disk is full, the log
// continues, and the file stays outdated until the next segment.
func (l *Log) writeEnd() error {
	k := &l.endFile
	now := durableEnd{segment: l.end.segment.number, next: l.end.next}
	// One update for each segment suffices to detect the loss of that segment, and spares all other
	// writes a second sync. It waits until the segment has a frame and the log has a new record,
	// because checkEnd detects a loss only by record numbers.
	if l.end.fresh || now.next <= k.written.next || now.segment == k.segment {
		return nil
	}
	return l.noteEnd(now)
}

// writeClosed records the exact end of the log, which must be completely durable.
func (l *Log) writeClosed() error {
	now := durableEnd{segment: l.end.segment.number, next: l.end.next}
	if l.run != nil {
		now.off = l.end.off
		now.run = l.run()
	}
	return l.noteEnd(now)
}

func (l *Log) noteEnd(now durableEnd) error {
	l.endFile.segment = now.segment
	err := l.endFile.write(l, now)
	if kv.KindOf(err) == kv.DiskFull {
		return nil
	}
	return err
}

// used returns how many leading bytes of a segment of the given size can contain data. That is the
// whole segment unless the log was closed cleanly.
func (l *Log) used(segment uint64, size int64) int64 {
	switch e := &l.endFile.written; {
	case !l.closed() || segment < e.segment:
		return size
	case segment == e.segment:
		return min(size, int64(e.off))
	}
	return min(size, headerBytes)
}

// closed reports whether the previous process closed the log cleanly, so that its exact end is
// known.
func (l *Log) closed() bool {
	e := &l.endFile.written
	return e.off != 0 && l.run != nil && e.run == l.run()
}

func (k *endFile) write(l *Log, f durableEnd) error {
	path := l.files.path(EndName)
	if k.file == nil {
		return k.create(l, f)
	}
	if _, err := k.file.WriteAt(f.encode(l.files.store), k.slot*endSlotStride); err != nil {
		return writeError("writing "+path, err)
	}
	if err := k.file.Sync(); err != nil {
		return l.fault.set(path, err)
	}
	k.written = f
	k.slot = (k.slot + 1) % endSlots
	return nil
}

// create creates the file at its full size, so that later writes need no additional disk space.
func (k *endFile) create(l *Log, f durableEnd) error {
	s, temporary := l.files, EndName+".new"
	file, err := s.zeroFile(temporary, endSlots*endSlotStride)
	if err != nil {
		return err
	}
	if err := k.publish(l, file, temporary, f); err != nil {
		_ = file.Close()
		_ = s.fs.Remove(s.path(temporary)) // if this fails, the next attempt overwrites the file
		return err
	}
	k.file = file
	k.written = f
	k.slot = 1
	return nil
}

func (k *endFile) publish(l *Log, file File, temporary string, f durableEnd) error {
	s, what := l.files, "creating "+l.files.path(EndName)
	if _, err := file.WriteAt(f.encode(s.store), 0); err != nil {
		return writeError(what, err)
	}
	if err := file.Sync(); err != nil {
		return l.fault.set(what, err)
	}
	if err := s.fs.Rename(s.path(temporary), s.path(EndName)); err != nil {
		return writeError(what, err)
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return l.fault.set(what, err)
	}
	return nil
}

func (k *endFile) close() error {
	if k.file == nil {
		return nil
	}
	return k.file.Close()
}

// checkEnd compares the replayed end of the log with the bound in the end file. Missing records are
// treated as corruption that may affect any group. New records are numbered after the missing ones,
// so that the gap remains detectable in the log itself.
func (r *replay) checkEnd(known durableEnd) {
	if !r.pos.nextKnown {
		r.pos.next = 1
		r.pos.nextKnown = true
	}
	if known.next <= r.pos.next {
		return
	}
	d := r.damaged(known.segment, 0, 0, fmt.Sprintf(
		"the newest part of the log is missing: it ends before record %d, but had reached record %d in this segment",
		r.pos.next, known.next-1))
	r.lose(d, known.next-r.pos.next, false)
	r.short = known.next - r.pos.next
	r.pos.next = known.next
}
