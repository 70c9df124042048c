package etcdmove

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// raftLog summarizes the end of an etcd member's write-ahead log.
type raftLog struct {
	member, cluster uint64
	term            uint64
	commit          uint64 // the commit index that was written last; etcd syncs it only when it stops
	lastWrite       uint64 // no entry above this index has any data
	// closed is set if etcd closed the log. While it runs, it keeps a preallocated segment with the
	// suffix .tmp, which it removes when it stops.
	closed bool
}

// Record types of etcd's log.
const (
	recordMetadata = 1
	recordEntry    = 2
	recordState    = 3
	recordChecksum = 4 // continues the running checksum of the previous segment
	recordSnapshot = 5
)

// readRaftLog reads the segments in dir that may hold entries above the index applied.
func readRaftLog(dir string, applied uint64) (*raftLog, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	l := &raftLog{closed: true}
	var segments []string
	for _, f := range files { // sorted by name, and so by sequence number
		var sequence, first uint64
		if strings.HasSuffix(f.Name(), ".tmp") {
			l.closed = false
		} else if _, err := fmt.Sscanf(f.Name(), "%016x-%016x.wal", &sequence, &first); err == nil && strings.HasSuffix(f.Name(), ".wal") {
			if first <= applied+1 {
				segments = nil
			}
			segments = append(segments, filepath.Join(dir, f.Name()))
		}
	}
	for _, path := range segments {
		if err := l.readFile(path); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	if l.member == 0 {
		return nil, fmt.Errorf("%s contains no log of an etcd member", dir)
	}
	return l, nil
}

func (l *raftLog) readFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return l.readSegment(bufio.NewReader(f), info.Size())
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errRecord  = errors.New("a record is damaged or incomplete")
)

// readSegment reads the records of a segment of the given size. A record is preceded by 8 bytes:
// its length in the lower 7, and in the lowest 3 bits of the eighth the padding that follows it.
func (l *raftLog) readSegment(r io.Reader, size int64) error {
	var buffer []byte
	var sum uint32
	for {
		var frame [8]byte
		if _, err := io.ReadFull(r, frame[:]); err == io.EOF || err == nil && frame == [8]byte{} {
			return nil // the end of the file, or of its used part
		} else if err != nil {
			return errors.Join(errRecord, err)
		}
		length, padding := int64(binary.LittleEndian.Uint64(frame[:])&(1<<56-1)), int64(frame[7]&7)
		if size -= int64(len(frame)) + length + padding; size < 0 {
			return errRecord
		}
		buffer = append(buffer[:0], make([]byte, length+padding)...)
		if _, err := io.ReadFull(r, buffer); err != nil {
			return errors.Join(errRecord, err)
		}
		record, data, ok := parse(buffer[:length])
		kind, want := record[1], uint32(record[2])
		if sum = crc32.Update(sum, castagnoli, data); kind == recordChecksum {
			sum = want
		}
		if !ok || sum != want || !l.add(kind, data) {
			return errRecord
		}
	}
}

// add takes note of one record, and reports whether it is well formed.
func (l *raftLog) add(kind uint64, message []byte) bool {
	number, data, ok := parse(message)
	switch kind {
	case recordMetadata:
		l.member, l.cluster = number[1], number[2]
	case recordState:
		l.term, l.commit = number[1], number[3]
	case recordEntry: // it replaces all entries from its index on
		index := number[3]
		if l.lastWrite = min(l.lastWrite, index-1); len(data) > 0 {
			l.lastWrite = index
		}
	}
	return ok && kind >= recordMetadata && kind <= recordSnapshot
}

// parse decodes a protobuf message whose varint fields are numbered 1 to 3, and which has at most
// one field of bytes. All messages in etcd's log have that shape.
func parse(b []byte) (number [4]uint64, data []byte, ok bool) {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return number, nil, false
		}
		_, _, tag := protowire.ConsumeTag(b)
		if kind == protowire.BytesType {
			data, _ = protowire.ConsumeBytes(b[tag:])
		} else if kind == protowire.VarintType && int(field) < len(number) {
			number[field], _ = protowire.ConsumeVarint(b[tag:])
		}
		b = b[n:]
	}
	return number, data, true
}
