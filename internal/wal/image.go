package wal

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
)

// image is the in-memory content of one segment during recovery. Its methods locate data with valid
// checksums, and replay interprets that data.
type image struct {
	segment uint64
	seed    uint32
	data    []byte
	// zeroTail is the number of trailing bytes of data that are known to be zero. No frame or
	// record starts there, so searches do not touch that memory.
	zeroTail int
	// incomplete is set if the file is shorter than its original size or partly unreadable. Missing
	// data at its end may then be corruption rather than a torn write.
	incomplete bool
	headerBad  bool
	zeroed     bool  // segmentHeader.zeroed
	entry      Entry // reused by entrySlots, because the entry escapes to the heap
}

// read loads the first size bytes of f, reusing buf if it is large enough. After a crash, most of
// the last segment and all of the next are zeros. read does not copy zeros into newly allocated
// memory, because the page faults dominated restart time on a machine with busy CPUs.
func (m *image) read(f File, size int, buf []byte) {
	if cap(buf) >= size {
		m.data = buf[:size]
		m.incomplete = !readAll(f, m.data, 0)
		return
	}
	const chunkBytes = 2 << 20 // large, because an uncached file has no readahead
	m.data = make([]byte, size)
	m.zeroTail = size
	chunk := make([]byte, min(size, chunkBytes))
	for off := 0; off < size; off += chunkBytes {
		b := chunk[:min(size-off, chunkBytes)]
		m.incomplete = !readAll(f, b, off) || m.incomplete
		if !allZeros(b) {
			m.zeroTail = size - off - copy(m.data[off:], b)
		}
	}
}

func allZeros(b []byte) bool {
	for page := range slices.Chunk(b, len(zeroPad)) {
		if !bytes.Equal(page, zeroPad[:len(page)]) {
			return false
		}
	}
	return true
}

// frameAt returns the frame at off if its header is valid. It does not verify the body.
func (m *image) frameAt(off uint32) (frame, bool) {
	if int64(off)+frameHeaderBytes > int64(len(m.data)) {
		return frame{}, false
	}
	f, ok := decodeFrame(m.data[off:], seedAt(m.seed, off))
	f.off = off
	return f, ok && int64(off)+frameHeaderBytes+int64(f.bodyBytes) <= int64(len(m.data))
}

func (m *image) body(f *frame) []byte {
	from := f.off + frameHeaderBytes
	return m.data[from : from+f.bodyBytes]
}

func (m *image) intact(f *frame) bool {
	return f.bodyCRC == checksum(seedAt(m.seed, f.off+frameHeaderBytes), m.body(f))
}

// scan returns the first frame with a valid header at or after from, trying every aligned offset.
func (m *image) scan(from uint32) (frame, bool) {
	for off := int(from); off < len(m.data)-m.zeroTail && off+frameHeaderBytes <= len(m.data); off += alignBytes {
		if binary.BigEndian.Uint16(m.data[off+6:]) != frameMagic {
			continue
		}
		if f, ok := m.frameAt(uint32(off)); ok {
			return f, true
		}
	}
	return frame{}, false
}

// lastFrame returns the last valid frame of the segment, skipping corrupt regions. Its synced and
// base fields were correct when it was written, and remain correct.
func (m *image) lastFrame() (last frame, found bool) {
	for off := uint32(headerBytes); ; {
		f, ok := m.frameAt(off)
		if !ok {
			f, ok = m.scan(off + alignBytes)
			if !ok {
				return last, found
			}
		}
		last, found = f, true
		if f.typ == frameClosing {
			return last, found
		}
		off = f.end()
	}
}

// writtenEnd returns the end offset of the data that the log has written at or after from, or from if
// there is none. Unless the segment started as zeros, only checksums distinguish that from stale data.
func (m *image) writtenEnd(from uint32) uint32 {
	if !m.zeroed {
		return m.validDataEnd(from)
	}
	b := m.data[min(int(from), len(m.data)):]
	b = b[:max(len(b)-m.zeroTail, 0)]
	for len(b) >= pageBytes && allZeros(b[len(b)-pageBytes:]) {
		b = b[:len(b)-pageBytes]
	}
	return from + uint32(len(bytes.TrimRight(b, "\x00")))
}

// validDataEnd returns the end offset of the last frame or record at or after from whose header has a
// valid checksum. It returns from if there is none.
func (m *image) validDataEnd(from uint32) uint32 {
	end := from
	for off := int(from); off < len(m.data)-m.zeroTail && off+recordFixedBytes <= len(m.data); off += alignBytes {
		b := m.data[off:]
		if binary.BigEndian.Uint16(b[6:]) == frameMagic {
			if f, ok := m.frameAt(uint32(off)); ok {
				end = max(end, uint32(off)+frameHeaderBytes+f.bodyBytes)
			}
		}
		if binary.BigEndian.Uint16(b[4:]) == recordMagic {
			if r, ok := decodeRecord(b, seedAt(m.seed, uint32(off))); ok {
				end = max(end, uint32(off)+r.totalLen)
			}
		}
	}
	return end
}

// entrySlots calls use for each entry of the record at off, in order, and reports whether all
// entries were valid. It checks the entries' checksums only if verify is set.
func (m *image) entrySlots(off uint32, r *record, verify bool, use func(e *Entry, p Position)) bool {
	b := m.data[off : off+r.totalLen]
	at := r.headLen
	e := &m.entry
	var n uint32
	first, ok := uint64(0), false
	for i := range r.entries {
		*e, n, ok = decodeEntry(b[at:], seedAt(m.seed, off+at), verify)
		if i == 0 {
			first = uint64(e.Index)
		}
		if !ok || uint64(e.Index) != first+uint64(i) || e.Index == 0 || e.Index == math.MaxUint64 {
			return false
		}
		use(e, Position{Segment: m.segment, Offset: off + at, Len: n})
		at += n
	}
	return uint32(alignUp(int(at))) == r.totalLen
}
