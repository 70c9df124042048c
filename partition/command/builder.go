package command

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
)

// ReviseBuilder encodes the versions and rows of a large revise command incrementally, so that the
// caller need not keep them in memory.
type ReviseBuilder struct{ versions, rows encodedList }

// encodedList keeps its items in chunks, because growing one buffer would copy it several times.
type encodedList struct {
	full  [][]byte
	last  []byte
	count int
	bytes int // total size in bytes of the completed chunks
}

const chunkBytes = 256 << 10

// added counts the item that was just appended to last, and starts a new chunk if last is full.
func (l *encodedList) added() {
	l.count++
	if len(l.last) >= chunkBytes {
		l.full = append(l.full, l.last)
		l.bytes += len(l.last)
		l.last = make([]byte, 0, chunkBytes+kv.KeyBytesMax)
	}
}

func (l *encodedList) len(more int) int {
	return UvarintLen(uint64(l.count+more)) + l.bytes + len(l.last)
}

// append encodes the list with its item count increased by more. The caller must append that many
// items.
func (l *encodedList) append(dst []byte, more int) []byte {
	dst = binary.AppendUvarint(dst, uint64(l.count+more))
	for _, chunk := range l.full {
		dst = kv.AppendInSteps(dst, chunk)
	}
	return append(dst, l.last...)
}

// AddVersion encodes a key version and appends it to the command.
func (b *ReviseBuilder) AddVersion(v Version) {
	b.versions.last = v.append(b.versions.last)
	b.versions.added()
}

// AddRow encodes an update of an unversioned row and appends it to the command.
func (b *ReviseBuilder) AddRow(r Row) {
	b.rows.last = r.append(b.rows.last)
	b.rows.added()
}

// Versions returns the number of versions added so far.
func (b *ReviseBuilder) Versions() int { return b.versions.count }

// Len returns the number of bytes that Append appends.
func (b *ReviseBuilder) Len(more []Row) int {
	n := 1 + 8 + 8 + b.versions.len(0) + b.rows.len(len(more))
	for i := range more {
		n += more[i].len()
	}
	return n
}

// Append is like AppendRevise for the versions and rows added so far, followed by the rows in more.
func (b *ReviseBuilder) Append(dst []byte, revision kv.Revision, more []Row) []byte {
	dst = b.rows.append(b.versions.append(appendReviseHead(dst, revision, 0), 0), len(more))
	for i := range more {
		dst = more[i].append(dst)
	}
	return dst
}
