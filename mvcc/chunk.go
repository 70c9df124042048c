package mvcc

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// A replica snapshot is transferred as a sequence of chunks. Chunks hold engine keys and stored
// values rather than sstables, so two nodes must agree on docs/format.md but not on a Pebble
// version.
//
//	[format, 1][type, 1][partition, 8][number from 0, 4][body][CRC32C of preceding bytes, 4]
const (
	chunkFormat byte = 1

	chunkHeader  byte = 1 // first chunk: span and replica state
	chunkEntries byte = 2
	chunkEnd     byte = 3 // last chunk: totals

	chunkHeaderBytes  = 1 + 1 + 8 + 4
	chunkTrailerBytes = 4
)

// ChunkBytesDefault is the size at which a chunk is closed. ChunkBytesMax is the maximum size of a
// chunk, reached when its last entry has the largest possible key and value.
const (
	ChunkBytesDefault = 256 << 10
	ChunkBytesMax     = ChunkBytesDefault + valueBytesMax + fullKeyBytesMax + 1<<10
)

// chunk is a decoded chunk; body aliases the input.
type chunk struct {
	kind      byte
	partition kv.PartitionID
	number    uint32
	body      []byte
	sum       uint32
}

func beginChunk(dst []byte, kind byte, p kv.PartitionID, number uint32) []byte {
	dst = append(dst, chunkFormat, kind)
	dst = binary.BigEndian.AppendUint64(dst, uint64(p))
	return binary.BigEndian.AppendUint32(dst, number)
}

// sealChunk appends the checksum to b and returns the chunk and the checksum.
func sealChunk(b []byte) ([]byte, uint32) {
	sum := crc32.Checksum(b, castagnoli)
	return binary.BigEndian.AppendUint32(b, sum), sum
}

func decodeChunk(b []byte) (chunk, error) {
	n := len(b) - chunkTrailerBytes
	if n < chunkHeaderBytes {
		return chunk{}, kv.Errorf(kv.Corruption,
			"snapshot chunk has %d bytes, expected at least %d; send the snapshot again",
			len(b), chunkHeaderBytes+chunkTrailerBytes)
	}
	sum := binary.BigEndian.Uint32(b[n:])
	if crc32.Checksum(b[:n], castagnoli) != sum {
		return chunk{}, kv.Errorf(kv.Corruption, "snapshot chunk has a checksum mismatch; send the snapshot again")
	}
	if b[0] != chunkFormat {
		return chunk{}, kv.Errorf(kv.Invalid,
			"snapshot chunk has format %d, but this binary supports format %d; run the same or adjacent releases on all nodes", b[0], chunkFormat)
	}
	return chunk{
		kind:      b[1],
		partition: kv.PartitionID(binary.BigEndian.Uint64(b[2:])),
		number:    binary.BigEndian.Uint32(b[10:]),
		body:      b[chunkHeaderBytes:n],
		sum:       sum,
	}, nil
}

// snapshotTotals is the body of the last chunk. It lets the receiver detect missing chunks.
type snapshotTotals struct {
	entries uint64
	bytes   uint64 // total size of engine keys and stored values
	sums    uint32 // CRC32C over the checksums of all preceding chunks, in order
}

func (t *snapshotTotals) addChunk(sum uint32) {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], sum)
	t.sums = crc32.Update(t.sums, castagnoli, b[:])
}

func (t *snapshotTotals) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, t.entries)
	dst = binary.BigEndian.AppendUint64(dst, t.bytes)
	return binary.BigEndian.AppendUint32(dst, t.sums)
}

func decodeTotals(b []byte) (t snapshotTotals, err error) {
	c := codec.NewReader(b)
	t.entries = c.Uint64()
	t.bytes = c.Uint64()
	t.sums = c.Uint32()
	return t, decoded(&c, "the snapshot trailer")
}

// SnapshotArgs specifies the contents of a replica snapshot.
type SnapshotArgs struct {
	Partition kv.PartitionID
	Span      kv.Span // key range of the versions, locks, transaction records and rows
	// SystemPrefix, if not empty, adds the system records whose keys have this prefix.
	SystemPrefix string
	ChunkBytes   int // 0 means ChunkBytesDefault
}

func appendSnapshotHeader(dst []byte, a *SnapshotArgs, s *ReplicaState) []byte {
	dst = kv.AppendBytes(dst, a.Span.Start)
	dst = kv.AppendBytes(dst, a.Span.End)
	dst = kv.AppendBytes(dst, []byte(a.SystemPrefix))
	dst = appendApplied(dst, s.Applied, s.AppliedTerm)
	dst = appendCounters(dst, s.Counters)
	return appendStateRecord(dst, s)
}

func decodeSnapshotHeader(b []byte) (a SnapshotArgs, s ReplicaState, err error) {
	c := codec.NewReader(b)
	a.Span.Start = c.BytesCopy()
	a.Span.End = c.BytesCopy()
	a.SystemPrefix = string(c.Bytes())
	s.Applied = kv.LogIndex(c.Uint64())
	s.AppliedTerm = kv.Term(c.Uint64())
	s.Counters = readCounters(&c)
	if c.Failed() {
		return a, s, decoded(&c, "the snapshot header")
	}
	err = decodeStateRecord(c.Rest(), &s)
	a.Partition = s.Descriptor.Partition
	return a, s, err
}

// sections returns the engine key ranges that the snapshot covers, in key order.
func (a *SnapshotArgs) sections() []section {
	var out []section
	if a.SystemPrefix != "" {
		lo, hi := systemBounds(a.SystemPrefix)
		out = append(out, newSection(kindSystem, lo, hi))
	}
	for _, kind := range spanKinds {
		lo, hi := spanBounds(kind, a.Span)
		out = append(out, newSection(kind, lo, hi))
	}
	return out
}

// section is a range [lo, hi) of engine keys of one kind.
type section struct {
	kind   byte
	lo, hi []byte
}

func newSection(kind byte, lo, hi []byte) section {
	return section{kind: kind, lo: lo, hi: hi}
}
