package wal

import (
	"encoding/binary"
	"slices"
)

const (
	// stageName is the name of the file into which a large append is written in advance (see
	// Staged). Its records have valid checksums for a segment number that the log may end up using
	// for other data, so an abandoned file is deleted and never recycled.
	stageName = "stage"
	// An entry longer than 1/stagedPart of a segment is staged: it is written in advance into a
	// segment of its own. The node measures its log in segments, so such a segment must not be much
	// shorter than a regular one.
	stagedPart = 4
	// A staged segment leaves 1/stagedTailPart of the regular segment size free for the writes that
	// follow its large record.
	stagedTailPart = 16
	// stageStepBytes is the number of bytes that Fill checksums or writes between two pauses.
	stageStepBytes = 256 << 10
)

// Staged is a large append that is written in advance into the next segment's file, while the log
// continues to serve other groups (rule S15). It becomes part of the log only in WriteStaged.
//
// The result has the same format as an ordinary Write at the start of a segment. After a crash, a
// staged record without its frame header is treated as a torn tail.
type Staged struct {
	files  *segments
	append Append

	// The record's checksums and position depend on these three fields. WriteStaged checks that
	// they still match the log.
	segment  uint64
	groups   int
	sequence uint64

	head      []byte
	positions []Position // positions of the entries and then of the record, as Write returns them
	body      frame      // header of the record's frame; only bodyBytes and bodyCRC are set
	file      File       // nil until Fill has succeeded
	size      int64
}

// WorthStaging reports whether an append is large enough that it should be staged to avoid delaying
// other groups. It is safe for concurrent use.
func (l *Log) WorthStaging(a *Append) bool {
	return a.Mark.Kind == MarkNone && slices.ContainsFunc(a.Entries, func(e Entry) bool {
		return int64(len(e.Data)) > l.files.size/stagedPart
	})
}

// Stage computes the layout of an append at the start of the next segment. It does no I/O and must
// be serialized with Write. Only one append may be staged at a time.
func (l *Log) Stage(a *Append) *Staged {
	s := &Staged{files: l.files, append: *a, segment: l.end.segment.number + 1, groups: len(l.groups)}
	known := l.groups[a.Group]
	if known == nil || known.check(a) != nil || checkBatchBytes([]Append{*a}) != nil {
		return s // Fill will do nothing, and WriteStaged will fall back to Write
	}
	s.sequence = known.sequence
	t := *known
	hasState := t.apply(a)
	s.head = make([]byte, recordFixedBytes)
	if hasState {
		s.head = t.state.encode(s.head)
	}
	// The record follows a mark frame, the opening directory and its own frame header.
	start := uint32(headerBytes + frameHeaderBytes + l.directoryBytes(0) + frameHeaderBytes)
	end := start + uint32(len(s.head))
	for i := range a.Entries {
		n := uint32(entryHeaderBytes + len(a.Entries[i].Data))
		s.positions = append(s.positions, Position{Segment: s.segment, Offset: end, Len: n})
		end += n
	}
	s.positions = append(s.positions, Position{Segment: s.segment, Offset: start, Len: uint32(len(s.head))})
	s.body.bodyBytes = uint32(alignUp(int(end - start)))
	putRecordHead(s.head, a, t.sequence, hasState, s.body.bodyBytes, s.seedAt(start))
	tail := max(l.files.size/stagedTailPart, int64(2*l.directoryBytes(0)))
	s.size = (int64(end) + alignBytes + tail + headerBytes - 1) &^ (headerBytes - 1)
	return s
}

func (s *Staged) seedAt(offset uint32) uint32 {
	return seedAt(segmentSeed(s.files.store, s.segment), offset)
}

// Fill writes and syncs the record in small steps, and calls pause between them. It may run
// concurrently with the methods of the Log, except Close. If it fails, WriteStaged writes the
// append in the ordinary way and reports any error that persists.
func (s *Staged) Fill(pause func()) {
	if s.head == nil {
		return
	}
	file, err := s.files.fs.Create(s.files.path(stageName))
	if err != nil {
		return
	}
	s.file = file
	start := s.positions[len(s.append.Entries)].Offset
	end := int64(start + s.body.bodyBytes)
	w := stepWriter{
		file:     file,
		fault:    s.files.fault,
		pause:    pause,
		uncached: end,
		step:     make([]byte, 0, stageStepBytes),
	}
	w.zeros(int64(start))
	w.crc = s.seedAt(start)
	w.write(s.head)
	for i := range s.append.Entries {
		e := &s.append.Entries[i]
		var h [entryHeaderBytes]byte
		putEntryHeader(h[:], e)
		crc := checksum(s.seedAt(s.positions[i].Offset), h[4:])
		for step := range slices.Chunk(e.Data, stageStepBytes) {
			crc = checksum(crc, step)
			pause()
		}
		binary.BigEndian.PutUint32(h[:], crc)
		w.write(h[:])
		w.write(e.Data)
	}
	w.zeros(end)
	s.body.bodyCRC = w.crc
	w.zeros(s.size)
	w.flush()
	w.sync(file.Sync)
	if w.failed {
		s.abandon()
	}
}

// abandon deletes the staged file. If that fails, the next Fill overwrites it or the next Open
// deletes it.
func (s *Staged) abandon() {
	if s.file != nil {
		_ = s.file.Close()
		_ = s.files.fs.Remove(s.files.path(stageName))
		s.file = nil
	}
}

// WriteStaged makes the staged append durable and returns its positions, as Write does for a batch
// of one. If the log has changed so that the record no longer fits its position, it falls back to
// Write. After an error of kind DiskFull it may be called again.
func (l *Log) WriteStaged(s *Staged) ([][]Position, error) {
	t := l.groups[s.append.Group]
	// The file was written for one position. Its checksums depend on the segment number, its offset
	// on the size of the opening directory and thus on the number of groups, and its head on the
	// group's previous record.
	if s.file == nil || l.fault.get() != nil || s.segment != l.end.segment.number+1 ||
		s.groups != len(l.groups) || t == nil || t.sequence != s.sequence {
		s.abandon()
		return l.Write([]Append{s.append}, true)
	}
	// The staged file may be renamed only after the previous segment is completely durable.
	err := l.seal()
	if err == nil {
		err = l.files.replaceNext(s.file, s.size)
	}
	if err != nil {
		s.abandon()
		return nil, err
	}
	s.file = nil
	l.enterNext()

	// Only the frame headers remain to be written. Fill could not write them, because they hold the
	// record number and the checksum of the previous frame, which change with every other write.
	f := l.frame(frameBatch, l.beginBuffer().crc)
	at := l.enc.beginFrame()
	f.off = l.enc.base + uint32(at)
	f.count = 1
	f.bodyBytes = s.body.bodyBytes
	f.bodyCRC = s.body.bodyCRC
	f.encode(l.enc.buf[at:], seedAt(l.enc.seed, f.off))
	if err := l.writeBuffer(&f); err != nil {
		// The staged body is already in the file, so the next write must erase that too.
		l.end.wipe = f.end()
		return nil, err
	}
	l.end.off = f.end()
	l.files.wrote(int(f.bodyBytes))
	withState := t.apply(&s.append)
	if withState {
		t.stateSegment = s.segment
	}
	l.stats.add(func(st *Stats) {
		st.Records++
		st.Entries += uint64(len(s.append.Entries))
		st.WrittenBytes += uint64(f.bodyBytes)
	})
	if err := l.syncAndMark(); err != nil {
		return nil, err
	}
	return [][]Position{s.positions}, nil
}

// replaceNext makes the staged file the next segment. A segment that was prepared for that
// position becomes a spare.
func (s *segments) replaceNext(file File, size int64) error {
	s.preparing.Lock()
	defer s.preparing.Unlock()
	if err := s.discardNext(); err != nil {
		return err
	}
	number := s.current + 1
	if err := s.publish(file, stageName, number, size); err != nil {
		return err
	}
	s.next = &segment{number: number, file: file, size: size, seed: segmentSeed(s.store, number)}
	return nil
}

// stepWriter writes a file sequentially, in aligned steps, and keeps a running checksum. It starts
// writeback after each step, because one long sync would delay the log's own syncs on the same
// device.
type stepWriter struct {
	file     File
	fault    *fault
	pause    func()
	uncached int64  // steps that end up to this offset bypass the page cache, except the first
	step     []byte // the bytes before off that are not written yet
	off      int64
	crc      uint32
	failed   bool
}

func (w *stepWriter) write(b []byte) {
	for len(b) > 0 && !w.failed {
		n := min(len(b), cap(w.step)-len(w.step))
		w.step = append(w.step, b[:n]...)
		w.off += int64(n)
		w.crc = checksum(w.crc, b[:n])
		b = b[n:]
		if len(w.step) == cap(w.step) {
			w.flush()
		}
	}
}

// flush writes out the current step. The log later overwrites parts of the first step and of those
// after the record, which would have to be read from the disk if they were not cached.
func (w *stepWriter) flush() {
	file, start := w.file, w.off-int64(len(w.step))
	if start > 0 && w.off <= w.uncached {
		file = uncached(file)
	}
	if _, err := file.WriteAt(w.step, start); err != nil {
		w.failed = true
	}
	w.step = w.step[:0]
	if f, ok := w.file.(writeBacker); ok {
		w.sync(f.WriteBack)
	}
	w.pause()
}

// zeros writes zeros up to an offset.
func (w *stepWriter) zeros(to int64) {
	zeros := make([]byte, min(max(to-w.off, 0), stageStepBytes))
	for w.off < to && !w.failed {
		w.write(zeros[:min(to-w.off, stageStepBytes)])
	}
}

func (w *stepWriter) sync(sync func() error) {
	if w.failed {
		return
	}
	if err := sync(); err != nil {
		_ = w.fault.set("staging a log segment", err) // the log's next write returns this error
		w.failed = true
	}
}
