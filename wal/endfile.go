package wal

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// endFile is a file of its own that says how far the log went at least. The newest segments cannot say that:
// without the file, a log that has lost them looks like a shorter log, and nobody knows of the votes and the
// entries that are gone.
//
// It is written after the first sync of each segment, before anything in the segment is acknowledged, and when
// the log is closed. So it never says more than what was durable: a crash at any moment, and an older program
// that ran meanwhile and does not know the file, leave it true. There are two places for what it says, written
// in turns, since a crash can tear the one that is written.
//
// When the log is closed the file also says where exactly it ends: behind that no segment holds anything, and what
// lies in the page cache is what the disk has. So the next Open reads only what was written. It is believed if no
// other run of the program has had the log since: an older program leaves it there, though it writes on.
type endFile struct {
	file    File // nil: there was no space for it
	written durableEnd
	// segment is the one for which the file was last written, or could not be.
	segment uint64
	slot    int64 // that is written next
}

// durableEnd says that all records below next were durable once, and that the last of them stood in the segment.
type durableEnd struct {
	segment uint64
	next    uint64
	off     uint32 // where the log ends in the segment; 0: it was not closed
	run     uint64 // that has closed it: see Options.Run
}

// EndName is the name of the file in the log's directory.
const EndName = "end"

const (
	endMagic       = "kvd-end\n"
	endVersion     = 1
	endSlots       = 2
	endSlotStride  = 4096 // bytes: no two slots share a sector
	endSlotBytes   = 44
	endClosedBytes = 16 // behind that, since programs that do not know it check only what is before
)

// after reports whether f was written later than g.
func (f durableEnd) after(g durableEnd) bool {
	return cmp.Or(cmp.Compare(f.next, g.next), cmp.Compare(f.run, g.run), cmp.Compare(f.segment, g.segment), cmp.Compare(f.off, g.off)) > 0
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

// decodeDurableEnd reads one slot; false if there is nothing whole.
func decodeDurableEnd(b []byte) (f durableEnd, version uint32, store uint64, ok bool) {
	if len(b) < endSlotBytes || string(b[:8]) != endMagic || binary.BigEndian.Uint32(b[40:]) != checksum(0, b[:40]) {
		return f, 0, 0, false
	}
	f = durableEnd{segment: binary.BigEndian.Uint64(b[24:]), next: binary.BigEndian.Uint64(b[32:])}
	if c := b[endSlotBytes:]; len(c) >= endClosedBytes && binary.BigEndian.Uint32(c[12:]) == checksum(0, b[:endSlotBytes+12]) {
		f.off, f.run = binary.BigEndian.Uint32(c), binary.BigEndian.Uint64(c[4:])
	}
	return f, binary.BigEndian.Uint32(b[8:]), binary.BigEndian.Uint64(b[16:]), true
}

// openEndFile reads what the file says; nothing, if there is none or none of it is whole.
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
			return kv.Errorf(kv.Denied, "%s has format %d, this program knows up to %d: upgrade it", path, version, endVersion)
		case store != l.files.store:
			return kv.Errorf(kv.Invalid, "%s belongs to store %x, not to %x: this is the directory of another store", path, store, l.files.store)
		case f.after(k.written):
			k.written, k.slot = f, (slot+1)%endSlots
		}
	}
	return nil
}

// writeEnd notes that everything written is durable. A log that has no space for it goes on: what is known lags
// behind until the next segment.
func (l *Log) writeEnd() error {
	k := &l.endFile
	now := durableEnd{segment: l.end.segment.number, next: l.end.next}
	if l.end.fresh || now.next <= k.written.next || now.segment == k.segment {
		return nil
	}
	return l.noteEnd(now)
}

// writeClosed notes where the log ends, of which everything is durable.
func (l *Log) writeClosed() error {
	now := durableEnd{segment: l.end.segment.number, next: l.end.next}
	if l.run != nil {
		now.off, now.run = l.end.off, l.run()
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

// used is how much of a segment can hold anything, in bytes from its beginning.
func (l *Log) used(segment uint64, size int64) int64 {
	switch e := &l.endFile.written; {
	case !l.closed() || segment < e.segment:
		return size
	case segment == e.segment:
		return min(size, int64(e.off))
	}
	return min(size, headerBytes)
}

// closed reports whether the end of the log is known exactly.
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
	k.written, k.slot = f, (k.slot+1)%endSlots
	return nil
}

// create makes the file at its full size, so that no later write needs space.
func (k *endFile) create(l *Log, f durableEnd) error {
	s, temporary := l.files, EndName+".new"
	file, err := s.zeroFile(temporary, endSlots*endSlotStride)
	if err != nil {
		return err
	}
	if err := k.publish(l, file, temporary, f); err != nil {
		_ = file.Close()
		_ = s.fs.Remove(s.path(temporary)) // if it fails the next attempt overwrites it
		return err
	}
	k.file, k.written, k.slot = file, f, 1
	return nil
}

func (k *endFile) publish(l *Log, file File, temporary string, f durableEnd) error {
	s, what := l.files, "making "+l.files.path(EndName)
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

// checkEnd compares where the log ends with where it is known to have ended. Records that are missing there are
// damage like any other: they may be of every group. The log goes on behind their numbers, so that the gap
// stays in it as a proof.
func (r *replay) checkEnd(known durableEnd) {
	if !r.pos.nextKnown {
		r.pos.next, r.pos.nextKnown = 1, true
	}
	if known.next <= r.pos.next {
		return
	}
	d := r.damaged(known.segment, 0, 0, fmt.Sprintf("the log ends before record %d, and went up to record %d in this segment: its newest part is missing", r.pos.next, known.next-1))
	r.lose(d, known.next-r.pos.next, false)
	r.short = known.next - r.pos.next
	r.pos.next = known.next
}
