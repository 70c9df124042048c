package takeover

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// raftLog summarizes the end of an etcd member's write-ahead log.
type raftLog struct {
	member, cluster uint64
	term            uint64
	commit          uint64 // the commit index that was written last; etcd syncs it only when it stops
	lastWrite       uint64 // no entry above this index has any data
	// closed is set if etcd closed the log. While it runs, it keeps a preallocated segment with the
	// suffix .tmp, which it removes when it stops. An earlier crash can leave a second one behind.
	closed bool
	// running is set if a dry run reads the log of a running etcd, which is open without a crash.
	running bool

	first, last uint64 // the entries from first to last were read without a gap
	v2Writes    bool   // clients have written through the version 2 API
	// entries holds the changes of members, and the entries above keepAbove while they fit.
	entries   []entry
	keepAbove uint64
	keptBytes int
}

// keptBytesMax limits raftLog.entries. An entry that does not fit counts as a possible write.
const keptBytesMax = 256 << 20

// entry is an entry of the Raft log.
type entry struct {
	term, index uint64
	ofMembers   bool // data is a ConfChange, and not a request
	data        message
}

// Values of Raft's ConfChangeType.
const (
	addVoter     = 0
	removeMember = 1
	addLearner   = 3
)

// memberChange returns the type and the member's ID of an entry that holds a ConfChange.
func (e entry) memberChange() (kind, id uint64) {
	return e.data.get(2).number, e.data.get(3).number
}

// Record types of etcd's log.
const (
	recordMetadata = 1
	recordEntry    = 2
	recordState    = 3
	recordChecksum = 4 // continues the running checksum of the previous segment
	recordSnapshot = 5
)

// read reads the segments in dir that may hold entries above the index applied, and also those above
// the index of the snapshot if the log reaches back that far.
func (l *raftLog) read(dir string, applied, snapshot uint64) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	l.closed = true
	var segments []string
	for _, f := range files { // sorted by name, and so by sequence number
		var sequence, first uint64
		if strings.HasSuffix(f.Name(), ".tmp") {
			l.closed = false
		} else if _, err := fmt.Sscanf(f.Name(), "%016x-%016x.wal", &sequence, &first); err == nil &&
			strings.HasSuffix(f.Name(), ".wal") {
			// first is the index of the segment's first entry. A segment that starts at or before
			// the first needed entry makes all earlier segments unnecessary.
			if first <= snapshot+1 {
				applied = min(applied, snapshot)
			}
			if first <= applied+1 {
				segments = nil
			}
			segments = append(segments, filepath.Join(dir, f.Name()))
		}
	}
	for _, path := range segments {
		if err := l.readFile(path); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	if l.member == 0 {
		return fmt.Errorf("%s contains no log of an etcd member", dir)
	}
	return nil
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
		size -= int64(len(frame)) + length + padding
		if size < 0 {
			return errRecord
		}
		buffer = append(buffer[:0], make([]byte, length+padding)...)
		if _, err := io.ReadFull(r, buffer); err != nil {
			return errors.Join(errRecord, err)
		}
		record, data, ok := parse(buffer[:length])
		kind, want := record[1], uint32(record[2])
		// A record's checksum covers the data of all records up to it, across segments.
		sum = crc32.Update(sum, castagnoli, data)
		if kind == recordChecksum {
			sum = want
		}
		if !ok || sum != want || !l.add(kind, data) {
			return errRecord
		}
	}
}

// add takes note of one record, and reports whether it is well formed.
func (l *raftLog) add(kind uint64, m message) bool {
	number, data, ok := parse(m)
	switch kind {
	case recordMetadata:
		l.member = number[1]
		l.cluster = number[2]
	case recordState:
		l.term = number[1]
		l.commit = number[3]
	case recordEntry:
		l.addEntry(entry{term: number[2], index: number[3], ofMembers: number[1] != 0, data: data})
	}
	return ok && kind >= recordMetadata && kind <= recordSnapshot
}

// addEntry takes note of an entry, which replaces all entries from its index on. etcd never
// truncates its log: when a new leader overwrites entries, it appends them again with the same
// indexes.
func (l *raftLog) addEntry(e entry) {
	l.lastWrite = min(l.lastWrite, e.index-1)
	if len(e.data) > 0 {
		l.lastWrite = e.index
	}
	if e.index > l.last+1 || e.index < l.first {
		l.first = e.index
	}
	l.last = e.index
	for n := len(l.entries); n > 0 && l.entries[n-1].index >= e.index; n-- {
		l.entries = l.entries[:n-1]
	}
	if e.ofMembers || e.index > l.keepAbove && l.keptBytes < keptBytesMax {
		e.data = bytes.Clone(e.data)
		l.entries = append(l.entries, e)
		l.keptBytes = l.keptBytes + len(e.data)
	}
	if method := string(e.data.get(requestV2).data); method == "PUT" || method == "POST" {
		// Clients' keys are below /1. etcd keeps its own records of members below /0.
		path := e.data.get(3).data
		l.v2Writes = l.v2Writes || bytes.HasPrefix(path, []byte("/1"))
	}
}
