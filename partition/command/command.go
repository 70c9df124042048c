// Package command has the commands in a partition's log, and their bytes. A leader appends them in parts, without building
// a Command; whoever applies an entry reads them with Each.
package command

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/kv/codec"
	"github.com/kvd-db/kvd/mvcc"
)

// entryFormat is the first byte of every entry's data.
const Format = 1

// Kind is the first byte of a command. Numbers are durable. The bytes of an entry:
//
//	entry      = format 1, then per command: length (uvarint), command
//	write      = 1, id (16), asOf (8), c (8), number of versions (uvarint), versions
//	version    = 1, key, value | 2, key                      a tombstone has no value
//	setGC      = 2, GC threshold (8)
//	setHorizon = 3, outcome horizon (8)
//	digest     = 4, id of the check (8)
//	prepare    = 6, attempt, number of locks (uvarint), locks
//	record     = 7, attempt, c (8), number of participants (uvarint), per participant: partition
//	             (uvarint), term (uvarint; 0: two-phase), start, end; number of versions (uvarint), versions
//	stage      = 8, attempt, c (8), number of participants (uvarint; 0: a participant's part), per
//	             participant as in record; number of locks (uvarint), locks
//	resolve    = 9, id (16), c (8; 0 = aborted), first (1), number of locks (uvarint), per lock: strength (1), key
//	forget     = 11, id (16), anchor key
//	barrier    = 12
//	decide     = 13, attempt, c (8; 0 = aborted), number of participants (uvarint), per participant as
//	             in record; number of locks (uvarint), per lock as in resolve
//	revise     = 14, revision (8; 0 = none is used), GC threshold (8; 0 = as it is), number of versions
//	             (uvarint), versions, number of rows (uvarint), per row: key, 1, value | key, 0: it goes
//	import     = 15, revision of the keyspace from now on (8; 0 = more is to come), GC threshold (8),
//	             number of versions (uvarint), per version: revision (uvarint), version; rows as in revise
//	seal       = 16
//	revoke     = 17, revision (8), prefix of the rows that name the keys to delete; rows as in revise
//	attempt    = id (16), term (8), asOf (8), age (16), partition of the anchor (uvarint), anchor key
//	lock       = 1, version                          exclusive, with what is written
//	           | 2, key, end                         shared; no end: the key alone
//	descriptor = 5, generation that it replaces (uvarint), partition (uvarint), keyspace (uvarint),
//	             start, end, generation (uvarint), next replica (uvarint), number of replicas
//	             (uvarint), per replica: id (uvarint), node (uvarint), role (1)
//
// Keys and values are a length (uvarint) and bytes; numbers of 8 bytes are big-endian; uvarints
// have their shortest form.
type Kind byte

const (
	KindWrite      Kind = 1
	KindGC         Kind = 2
	KindHorizon    Kind = 3
	KindDigest     Kind = 4
	KindDescriptor Kind = 5
	KindPrepare    Kind = 6
	KindRecord     Kind = 7
	KindStage      Kind = 8
	KindResolve    Kind = 9
	// 10 is reserved for split.
	KindForget  Kind = 11
	KindBarrier Kind = 12
	KindDecide  Kind = 13
	KindRevise  Kind = 14
	KindImport  Kind = 15
	KindSeal    Kind = 16 // since version 9
	KindRevoke  Kind = 17 // since version 9
)

// Version is one version that a command makes.
type Version struct {
	Key kv.Key
	// Head, unless it is empty, is written before Value: together they are the value. Decoded versions have none.
	Head      []byte
	Value     []byte
	Tombstone bool
	Revision  kv.Revision // import
}

// Command is one decoded command. Keys and values alias the entry.
type Command struct {
	Kind Kind

	// Attempt is whose it is: its ID and AsOf only, of a write.
	kv.Attempt
	// Timestamp is c, the GC threshold of setGC or revise, or the outcome horizon of setHorizon.
	Timestamp kv.Timestamp
	// Versions are what a write or a record writes. The first one carries the id (rule I9).
	Versions     []Version
	Locks        []mvcc.Lock        // prepare, stage; of a resolve or a decide only their keys and strengths
	Participants []mvcc.Participant // record, stage, decide
	First        bool               // resolve: the locks' keys have no versions at c yet

	Digest     uint64         // id of a digest marker
	Descriptor *kv.Descriptor // the new descriptor; it replaces Generation
	Generation kv.Generation

	Revision kv.Revision // revise: of its versions; 0: it uses none. Import: of the keyspace from now on; 0: more is to come
	Rows     []Row       // revise, import, revoke
	// Attached is, in a revoke, the prefix of the rows that name the keys to delete: the rest of such
	// a row's key is a user key. The rows are removed too.
	Attached kv.Key
}

// Sizes in bytes.
const (
	WriteHeaderBytes      = 1 + 16 + 8 + 8
	TimestampBytes        = 1 + 8
	versionKindPut   byte = 1
	versionKindDel   byte = 2
)

func UvarintLen(x uint64) (n int) {
	for n = 1; x >= 0x80; n++ {
		x >>= 7
	}
	return n
}

func BytesLen(b []byte) int { return UvarintLen(uint64(len(b))) + len(b) }

func AppendBytes(dst, b []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b)))
	return kv.AppendInSteps(dst, b)
}

// appendDescriptor appends what kv.AppendDescriptor does, without the byte of its format: that is the entry's.
func appendDescriptor(dst []byte, d *kv.Descriptor) []byte {
	return append(dst, kv.AppendDescriptor(nil, d)[1:]...)
}

// appendTimestamp encodes setGC and setHorizon.
func appendTimestamp(dst []byte, kind Kind, ts kv.Timestamp) []byte {
	dst = append(dst, byte(kind))
	return binary.BigEndian.AppendUint64(dst, uint64(ts))
}

// AppendWriteHeader encodes what precedes the versions of a write.
func AppendWriteHeader(dst []byte, id kv.TxID, asOf, c kv.Timestamp) []byte {
	dst = append(dst, byte(KindWrite))
	dst = append(dst, id[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(asOf))
	return binary.BigEndian.AppendUint64(dst, uint64(c))
}

func appendVersion(dst []byte, key kv.Key, value []byte, tombstone bool) []byte {
	if tombstone {
		return AppendBytes(append(dst, versionKindDel), key)
	}
	dst = AppendBytes(append(dst, versionKindPut), key)
	return AppendBytes(dst, value)
}

func appendVersions(dst []byte, vs []Version) []byte {
	for i := range vs {
		dst = vs[i].append(dst)
	}
	return dst
}

func VersionLen(key kv.Key, value []byte, tombstone bool) int {
	if tombstone {
		return 1 + BytesLen(key)
	}
	return 1 + BytesLen(key) + BytesLen(value)
}

// Append encodes a command; it is the inverse of decode.
func Append(dst []byte, c *Command) []byte {
	switch c.Kind {
	case KindWrite:
		dst = AppendWriteHeader(dst, c.ID, c.AsOf, c.Timestamp)
		dst = binary.AppendUvarint(dst, uint64(len(c.Versions)))
		dst = appendVersions(dst, c.Versions)
	case KindGC, KindHorizon:
		dst = appendTimestamp(dst, c.Kind, c.Timestamp)
	case KindDigest:
		dst = binary.BigEndian.AppendUint64(append(dst, byte(c.Kind)), c.Digest)
	case KindDescriptor:
		dst = binary.AppendUvarint(append(dst, byte(c.Kind)), uint64(c.Generation))
		dst = appendDescriptor(dst, c.Descriptor)
	case KindRevise:
		dst = AppendRevise(dst, c.Revision, c.Timestamp, c.Versions, c.Rows)
	case KindRevoke:
		dst = AppendRevoke(dst, c.Revision, c.Attached, c.Rows)
	case KindImport:
		dst = AppendImport(dst, c.Revision, c.Timestamp, c.Versions, c.Rows)
	default:
		dst = appendTransaction(dst, c)
	}
	return dst
}

// decoder takes an encoding apart; after the first failure everything is zero.
type decoder struct {
	codec.Reader
	newer bool // it is not wrong, but written by a newer program
}

// unknown is for what has a meaning to newer programs only: its checksum was right.
func (d *decoder) unknown(what string) {
	d.newer = d.newer || !d.Failed()
	d.Fail(what)
}

// bytes reads a byte string; an empty one is not nil.
func (d *decoder) bytes() []byte { return d.Take(d.Count(1)) }

func (d *decoder) timestamp() kv.Timestamp {
	ts := kv.Timestamp(d.Uint64())
	if ts == 0 {
		d.Fail("it has no timestamp")
	}
	return ts
}

func (d *decoder) versions(dst []Version) []Version {
	n := d.Count(2)
	if n == 0 {
		d.Fail("it writes nothing")
	}
	for range n {
		dst = append(dst, d.version())
	}
	return dst
}

func (d *decoder) version() Version {
	kind := d.Byte()
	v := Version{Key: d.bytes()}
	switch kind {
	case versionKindPut:
		v.Value = d.bytes()
	case versionKindDel:
		v.Tombstone = true
	default:
		d.unknown("it has a write of unknown kind")
	}
	return v
}

// descriptor reads all that is left. It is a copy, since descriptors outlive the entry.
func (d *decoder) descriptor() *kv.Descriptor {
	format := kv.AppendDescriptor(nil, &kv.Descriptor{})[:1]
	x, err := kv.DecodeDescriptor(append(format, d.Take(len(d.Rest()))...))
	switch {
	case kv.KindOf(err) == kv.TooNew:
		d.unknown("it has a descriptor of a newer kind")
	case err != nil:
		d.Fail(err.Error())
	}
	return x
}

// decode decodes one command into c, whose memory is reused.
func decode(b []byte, c *Command) *kv.Error {
	d := decoder{Reader: codec.NewReader(b)}
	*c = Command{Kind: Kind(d.Byte()), Versions: c.Versions[:0], Locks: c.Locks[:0], Participants: c.Participants[:0], Rows: c.Rows[:0]}
	switch c.Kind {
	case KindWrite:
		copy(c.ID[:], d.Take(len(c.ID)))
		c.AsOf = kv.Timestamp(d.Uint64())
		c.Timestamp = d.timestamp()
		c.Versions = d.versions(c.Versions)
	case KindGC, KindHorizon:
		c.Timestamp = d.timestamp()
	case KindDigest:
		c.Digest = d.Uint64()
	case KindDescriptor:
		c.Generation = kv.Generation(d.Uvarint())
		c.Descriptor = d.descriptor()
	case KindRevise:
		d.revise(c)
	case KindRevoke:
		c.Revision, c.Attached = kv.Revision(d.timestamp()), d.bytes()
		d.rows(c)
	case KindImport:
		d.imported(c)
	default:
		d.transaction(c)
	}
	if len(d.Rest()) > 0 {
		d.Fail("bytes follow it")
	}
	if d.newer {
		return kv.Newer("a command of kind %d: %s", byte(c.Kind), d.Failure())
	}
	if d.Failed() {
		return kv.Errorf(kv.Corruption, "a command of kind %d in %d bytes does not decode: %s", byte(c.Kind), len(b), d.Failure())
	}
	return nil
}

// Each decodes the commands of an entry, in order.
func Each(data []byte, f func(*Command) *kv.Error) *kv.Error {
	if len(data) > 0 && data[0] > Format {
		return kv.Newer("an entry of the log has format %d, this program knows formats up to %d", data[0], Format)
	}
	if len(data) == 0 || data[0] != Format {
		return kv.Errorf(kv.Corruption, "an entry of %d bytes does not begin with format %d", len(data), Format)
	}
	var c Command
	for d := (decoder{Reader: codec.NewReader(data[1:])}); len(d.Rest()) > 0; {
		b := d.bytes()
		if d.Failed() {
			return kv.Errorf(kv.Corruption, "an entry of %d bytes does not decode: %s", len(data), d.Failure())
		}
		if err := decode(b, &c); err != nil {
			return err
		}
		if err := f(&c); err != nil {
			return err
		}
	}
	return nil
}

// RaisesGC reports whether an entry's data has a command that raises the GC threshold.
func RaisesGC(data []byte) (raises bool) {
	_ = Each(data, func(c *Command) *kv.Error { // what does not decode raises nothing
		raises = raises || c.Kind == KindGC || (c.Kind == KindRevise || c.Kind == KindImport) && c.Timestamp != 0
		return nil
	})
	return raises
}
