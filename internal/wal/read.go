package wal

import "github.com/kvd-db/kvd/kv"

// Read reads the entry at p and verifies its checksum. It is safe for concurrent use. It returns
// NotFound if the segment was released. It returns Corruption if the entry is unreadable or
// invalid, in which case the replica is damaged and must be replaced (rule 56).
func (l *Log) Read(p Position, e *Entry) error {
	if p.Len < entryHeaderBytes || int64(p.Offset)+int64(p.Len) > segmentMax {
		return kv.Errorf(kv.Corruption, "invalid log entry position: %d bytes at offset %d of segment %d",
			p.Len, p.Offset, p.Segment)
	}
	b := make([]byte, p.Len)
	ok, err := l.files.read(p.Segment, b, int64(p.Offset))
	if !ok {
		return kv.Errorf(kv.NotFound, "log segment %d has been released", p.Segment)
	}
	if err != nil {
		return kv.Errorf(kv.Corruption, "reading %d bytes at offset %d of log segment %d: %v",
			p.Len, p.Offset, p.Segment, err)
	}
	x, n, good := decodeEntry(b, seedAt(segmentSeed(l.files.store, p.Segment), p.Offset), true)
	if !good || n != p.Len {
		return kv.Errorf(kv.Corruption, "the log entry at offset %d of segment %d has a checksum mismatch",
			p.Offset, p.Segment)
	}
	*e = x
	return nil
}
