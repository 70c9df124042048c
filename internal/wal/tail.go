package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// This file handles an invalid batch that no later frame declares durable (rule 55). A crash leaves
// each sector of a write either complete or unchanged, and a segment starts as zeros. A torn write
// therefore has zeros where its checksums fail. Other invalid data has changed after it was written,
// and may have been acknowledged.

// sectorBytes is the unit that a device writes atomically.
const sectorBytes = 512

// damagedBody reports whether no crash can explain the invalid body of the batch f.
func (m *image) damagedBody(f *frame) bool {
	if !m.zeroed || !m.endsWrite(f.end()) {
		return false
	}
	from, to, ok := m.firstInvalid(f)
	if !ok { // only padding differs, which is zero whether it was written or not
		return true
	}
	// Look at all sectors that the invalid part touches, but only at this frame's bytes in them.
	// The first may start with an earlier write, which stays intact even if this one never arrived.
	sectors := m.data[:min(f.end(), (to+sectorBytes-1)&^(sectorBytes-1))]
	if hasZeroSector(sectors, max(f.off, from&^(sectorBytes-1))) {
		return false
	}
	// No sector is missing. The remaining explanation is a write that stopped within a sector,
	// which leaves only zeros from there to the end of the frame.
	return !allZeros(m.data[to:f.end()]) || !cutShort(m.data[from:to], seedAt(m.seed, from))
}

// damagedHeader returns the end of the records that follow an invalid frame header at off. ok is
// false if there are none, or if a crash can explain the header.
func (m *image) damagedHeader(off uint32) (end uint32, ok bool) {
	end = off + frameHeaderBytes
	if _, valid := m.frameAt(off); valid || !m.zeroed || int(end) > len(m.data) ||
		allZeros(m.data[off:off+4]) || hasZeroSector(m.data[:end], off) {
		return 0, false
	}
	for int(end) < len(m.data) {
		r, valid := decodeRecord(m.data[end:], seedAt(m.seed, end))
		if !valid {
			break
		}
		end += r.totalLen
	}
	return end, end > off+frameHeaderBytes
}

// endsWrite reports whether zeros or another frame start at off. Anything else shows that unwritten
// sectors need not read as zeros on this disk.
func (m *image) endsWrite(off uint32) bool {
	b := m.data[min(int(off), len(m.data)):]
	return len(b) >= alignBytes && (allZeros(b[:alignBytes]) || binary.BigEndian.Uint16(b[6:]) == frameMagic)
}

// firstInvalid returns the extent of the first record head or entry of a batch that is invalid. If its
// length field is unusable, the extent is that of its fixed fields.
func (m *image) firstInvalid(f *frame) (from, to uint32, ok bool) {
	end := f.off + frameHeaderBytes + f.bodyBytes
	for off := f.off + frameHeaderBytes; off < end; {
		b := m.data[off:end]
		r, valid := decodeRecord(b, seedAt(m.seed, off))
		if !valid {
			n := uint32(recordFixedBytes)
			if len(b) >= recordFixedBytes {
				n = min(max(uint32(binary.BigEndian.Uint16(b[6:])), n), recordHeadMax)
			}
			return off, min(off+n, end), true
		}
		at := off + r.headLen
		off += r.totalLen
		for range r.entries {
			_, n, valid := decodeEntry(m.data[at:off], seedAt(m.seed, at), true)
			if !valid {
				_, n, _ = decodeEntry(m.data[at:off], 0, false)
				return at, min(at+max(n, entryHeaderBytes), end), true
			}
			at += n
		}
	}
	return 0, 0, false
}

// hasZeroSector reports whether the part of b[from:] that lies in some sector is all zeros. b starts
// at the beginning of a segment.
func hasZeroSector(b []byte, from uint32) bool {
	for off := int(from); off < len(b); {
		end := min(off&^(sectorBytes-1)+sectorBytes, len(b))
		if allZeros(b[off:end]) {
			return true
		}
		off = end
	}
	return false
}

// cutShort reports whether a write that stopped early can have left b, a record head or an entry. That
// is so if other bytes in place of its trailing zeros would match the checksum with which b starts.
func cutShort(b []byte, seed uint32) bool {
	if len(b) < 2*crc32.Size || allZeros(b[len(b)-crc32.Size:]) {
		return true
	}
	// A CRC is linear. Running the difference of the checksums backward through it gives the one change
	// of the last four bytes that would correct it.
	change := binary.BigEndian.Uint32(b) ^ checksum(seed, b[crc32.Size:])
	for range 32 {
		top := change >> 31
		change = (change^top*crc32.Castagnoli)<<1 | top
	}
	// Each trailing zero may stand for a byte that was never written, so shift out the part of the
	// change that falls on it. Any remainder would alter a byte that was written. The check above
	// ensures that the loop ends within four bytes.
	for i := len(b) - 1; b[i] == 0; i-- {
		change <<= 8
	}
	return change == 0
}

const (
	tornPrefix = "torn-" // a copy of a truncated tail; followed by a serial number, its segment and its offset
	tornMax    = 8       // number of such copies that are kept
)

// keepTorn copies the tail at p to a durable file, and removes the oldest such files beyond tornMax. It
// returns the file's path, or "" if the disk is full, which must not prevent the log from opening.
func (s *segments) keepTorn(m *image, p Position, names []string) (string, error) {
	older := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !strings.HasPrefix(n, tornPrefix) })
	serial := 0
	for i, name := range older {
		_, _ = fmt.Sscanf(name, tornPrefix+"%d-", &serial) // a foreign name leaves the number unchanged
		if i <= len(older)-tornMax {
			_ = s.fs.Remove(s.path(name)) // if this fails, the next copy tries again
		}
	}
	path := s.path(fmt.Sprintf("%s%08d-%016x-%d", tornPrefix, serial+1, p.Segment, p.Offset))
	file, err := s.fs.Create(path)
	if err == nil {
		if _, err = file.WriteAt(m.data[p.Offset:p.Offset+p.Len], 0); err == nil {
			err = file.Sync()
		}
		_ = file.Close()
	}
	if err == nil {
		err = s.fs.SyncDir(s.dir)
	}
	if err == nil {
		return path, nil
	}
	_ = s.fs.Remove(path)
	if err = writeError("copying the torn tail of the log to "+path, err); kv.KindOf(err) == kv.DiskFull {
		return "", nil
	}
	return "", err
}
