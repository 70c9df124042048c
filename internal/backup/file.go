package backup

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
)

// A data file is a label followed by a body, which may be encrypted. In format 1 it has no label.
// The body is a sequence of blocks: [length 4][checksum 4][kind][content]. Each checksum covers the
// kinds and contents of all blocks so far, which detects missing and reordered blocks. These values
// are part of the stored format.
const (
	blockHead       = 'H' // magic, backup ID, file name and first key
	blockRecords    = 'R'
	blockCompressed = 'Z' // records, as one zstd frame
	blockEnd        = 'E' // the key at which the next file begins

	magic         = "kvd backup"
	frameBytes    = 8
	blockBytes    = 256 << 10 // size at which a block is flushed
	blockBytesMax = blockBytes + kv.ValueBytesMax + 2*kv.KeyBytesMax
	// fileBytesDefault is the uncompressed size at which a file ends. Each worker holds one file in
	// memory, so that it can repeat an upload. Smaller files would lengthen the manifest.
	fileBytesDefault = 2 << 20
)

// label describes a data file to a reader that cannot decrypt it. It is stored in big-endian order.
type label struct {
	Magic           [len(magic)]byte
	Encrypted, Last bool // Last marks the final file of a key range
	Backup          uint64
	Keyspace        kv.KeyspaceID
	Range, Part     int64
	Keys, Raw       int64
	BodyBytes       int64
	BodyCRC         uint32
	CRC             uint32 // over the preceding fields
}

var labelBytes = binary.Size(label{})

func (l label) encode() []byte {
	b, _ := binary.Append(nil, binary.BigEndian, l) // all fields have a fixed size
	b = b[:len(b)-4]
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func (l label) file() file {
	return file{
		Range: int(l.Range), Part: int(l.Part), Keys: l.Keys, Raw: l.Raw,
		Bytes: int64(labelBytes) + l.BodyBytes, CRC: l.BodyCRC,
	}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// record is a key and its value or, in a revisioned keyspace, one change to a key.
type record struct {
	kv.KeyValue
	deleted bool
	// expires is a Unix time in milliseconds, and 0 means never. For a change to a revisioned
	// keyspace in a log, it is the TTL of the key's lease instead.
	expires int64
	// written is the version of the key. In a log, it is the time at which the record takes effect.
	written kv.Timestamp
}

// These record flags are part of the stored format.
const (
	recordDeleted   = 1
	recordExpiry    = 2 // the expiry time and lease ID follow
	recordRevisions = 4 // ModRevision, CreateRevision and Version follow
	recordWritten   = 8 // the field written follows
)

func (x *record) size() int64 { return int64(len(x.Key) + len(x.Value)) }

func (x *record) canExpire() bool { return x.expires != 0 || x.Lease != 0 }

func (x *record) append(b []byte) []byte {
	flags := len(b)
	b = kv.AppendBytes(kv.AppendBytes(append(b, 0), x.Key), x.Value)
	if x.deleted {
		b[flags] |= recordDeleted
	}
	if x.canExpire() {
		b[flags] |= recordExpiry
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(x.expires)), uint64(x.Lease))
	}
	if x.ModRevision != 0 {
		b[flags] |= recordRevisions
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(x.ModRevision)), uint64(x.CreateRevision))
		b = binary.AppendUvarint(b, uint64(x.Version))
	}
	if x.written != 0 {
		b[flags] |= recordWritten
		b = binary.AppendUvarint(b, uint64(x.written))
	}
	return b
}

func decodeRecord(r *codec.Reader) (x record) {
	flags := r.Byte()
	if flags&^(recordDeleted|recordExpiry|recordRevisions|recordWritten) != 0 {
		r.Fail("unknown flags")
	}
	x.Key = r.Bytes()
	x.Value = r.Bytes()
	x.deleted = flags&recordDeleted != 0
	if flags&recordExpiry != 0 {
		x.expires = int64(r.Uvarint())
		x.Lease = kv.LeaseID(r.Uvarint())
	}
	if flags&recordRevisions != 0 {
		x.ModRevision = kv.Revision(r.Uvarint())
		x.CreateRevision = kv.Revision(r.Uvarint())
		x.Version = int64(r.Uvarint())
	}
	if flags&recordWritten != 0 {
		x.written = kv.Timestamp(r.Uvarint())
	}
	return x
}

// layer is the data of one keyspace in one backup.
type layer struct {
	*keyspace
	backup *manifest
}

func (k *keyspace) fileName(f *file) string {
	return fmt.Sprintf("%08x-%06d-%06d.kvb", uint32(k.ID), f.Range, f.Part)
}

func (l layer) path(f *file) string { return l.backup.dir.Path(l.fileName(f)) }

// head returns the first block of a file, without the start key.
func (l layer) head(f *file) []byte {
	b := binary.BigEndian.AppendUint64(append([]byte{blockHead}, magic...), l.backup.ID)
	return kv.AppendString(b, l.fileName(f))
}
