// Package command defines the commands in a partition's log and their encoding. A leader encodes
// commands piece by piece, without building a Command. Replicas decode them with Each when they
// apply an entry.
package command

import (
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/codec"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// Format is the first byte of every entry's data.
const Format = 1

// Kind is the first byte of a command. The values are stored on disk and must not change. In the
// following grammar of an entry, parentheses give sizes in bytes and c is the commit timestamp:
//
//	entry      = format 1, then per command: length (uvarint), command
//	write      = 1, id (16), asOf (8), c (8), number of versions (uvarint), versions
//	version    = 1, key, value | 2, key                      a tombstone has no value
//	           | 4, key, lifetime, value
//	lifetime   = TTL in ms (uvarint), start (uvarint), lease (uvarint)
//	expire     = 19, c (8), number of keys (uvarint), per key: its newest version (8), key, lifetime
//	adopt      = 20, number of versions (uvarint), per version: its timestamp (8), id (16), version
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
//	revise     = 14, revision (8; 0 = none is used), GC threshold (8; 0 = unchanged), number of versions
//	             (uvarint), versions, number of rows (uvarint), per row: key, 1, value | key, 0 (delete)
//	import     = 15, new revision of the keyspace (8; 0 = more pages follow), GC threshold (8),
//	             number of versions (uvarint), per version: revision (uvarint), version; rows as in revise
//	seal       = 16
//	revoke     = 17, revision (8), prefix of the rows that list the keys to delete; rows as in revise
//	fold       = 18, the fields of resolve; number of versions (uvarint), the sums of the add locks as
//	             versions in key order
//	attempt    = id (16), term (8), asOf (8), age (16), partition of the anchor (uvarint), anchor key
//	lock       = 1, version                          exclusive, with the value to write
//	           | 1, 3, key, addition                 an add lock; see Addition
//	           | 2, key, end                         shared; an empty end locks only the key
//	descriptor = 5, generation that it replaces (uvarint), partition (uvarint), keyspace (uvarint),
//	             start, end, generation (uvarint), next replica (uvarint), number of replicas
//	             (uvarint), per replica: id (uvarint), node (uvarint), role (1)
//
// Keys and values are encoded as a uvarint length followed by the bytes. 8-byte numbers are
// big-endian, and uvarints use their shortest form.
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
	KindSeal    Kind = 16 // since cluster version 9
	KindRevoke  Kind = 17 // since cluster version 9
	KindFold    Kind = 18 // since cluster version 10, like add locks and a record without versions
	KindExpire  Kind = 19 // since cluster version 13, like lifetimes and KindAdopt
	KindAdopt   Kind = 20
)

// Version is a key version that a command writes.
type Version struct {
	Key kv.Key
	// Head is an optional prefix of the value: the stored value is Head followed by Value. It is
	// empty in decoded versions.
	Head      []byte
	Value     []byte
	Life      kv.Lifetime
	Tombstone bool
	Revision  kv.Revision // set only in an import
}

// Command is one decoded command. Its keys and values alias the entry's data.
type Command struct {
	Kind Kind

	// Attempt identifies the command's transaction. A write command sets only ID and AsOf.
	kv.Attempt
	// Timestamp is the commit timestamp, the GC threshold of a setGC or revise, or the outcome
	// horizon of a setHorizon.
	Timestamp kv.Timestamp
	// Versions are the versions that the command writes. In a write or record command, the first
	// one is stored with the transaction ID, as proof that the transaction committed (rule I9).
	Versions     []Version
	Locks        []mvcc.Lock        // set in prepare and stage; resolve and decide set only keys and strengths
	Participants []mvcc.Participant // set in record, stage and decide commands
	First        bool               // resolve: the keys have no versions at the commit timestamp yet

	Expired []mvcc.Expiring // the versions that an expire command ends
	Adopted []mvcc.Changed  // the versions that an adopt command stores again

	Digest     uint64         // in a digest command, the ID of the replica consistency check
	Descriptor *kv.Descriptor // new descriptor; applies only if the current one has Generation
	Generation kv.Generation

	// In a revise, Revision is the revision of the versions, or 0 if the command uses none. In an
	// import, it is the keyspace's new revision, or 0 if more pages follow.
	Revision kv.Revision
	Rows     []Row // set in revise, import and revoke commands
	// Attached is set in a revoke. It is the prefix of the rows that list the keys to delete: the
	// rest of each such row's key is a user key. The rows are deleted too.
	Attached kv.Key
}

// Sizes in bytes.
const (
	WriteHeaderBytes         = 1 + 16 + 8 + 8
	TimestampBytes           = 1 + 8
	versionKindPut      byte = 1
	versionKindDel      byte = 2
	versionKindAdd      byte = 3 // only in a lock
	versionKindExpiring byte = 4
)

func UvarintLen(x uint64) (n int) {
	n = 1
	for ; x >= 0x80; n++ {
		x >>= 7
	}
	return n
}

func BytesLen(b []byte) int { return UvarintLen(uint64(len(b))) + len(b) }

func AppendBytes(dst, b []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(b)))
	return kv.AppendInSteps(dst, b)
}

// appendDescriptor is like kv.AppendDescriptor but omits the format byte, because the entry has its
// own.
func appendDescriptor(dst []byte, d *kv.Descriptor) []byte {
	return append(dst, kv.AppendDescriptor(nil, d)[1:]...)
}

// appendTimestamp encodes a setGC or setHorizon command.
func appendTimestamp(dst []byte, kind Kind, ts kv.Timestamp) []byte {
	dst = append(dst, byte(kind))
	return binary.BigEndian.AppendUint64(dst, uint64(ts))
}

// AppendWriteHeader encodes the fields of a write command that precede its versions.
func AppendWriteHeader(dst []byte, id kv.TxID, asOf, c kv.Timestamp) []byte {
	dst = append(dst, byte(KindWrite))
	dst = append(dst, id[:]...)
	dst = binary.BigEndian.AppendUint64(dst, uint64(asOf))
	return binary.BigEndian.AppendUint64(dst, uint64(c))
}

// At returns a decoded version as the engine stores it.
func (v *Version) At(c kv.Timestamp, id kv.TxID) mvcc.Version {
	return mvcc.Version{Timestamp: c, ID: id, Value: v.Value, Life: v.Life, Tombstone: v.Tombstone}
}

// Len returns the encoded length of the version. As an exclusive lock, it takes one more byte.
func (v *Version) Len() int {
	n := 1 + BytesLen(v.Key)
	if v.Tombstone {
		return n
	}
	if !v.Life.IsZero() {
		n += v.Life.EncodedLen()
	}
	value := len(v.Head) + len(v.Value)
	return n + UvarintLen(uint64(value)) + value
}

func (v *Version) append(dst []byte) []byte {
	switch {
	case v.Tombstone:
		return AppendBytes(append(dst, versionKindDel), v.Key)
	case v.Life.IsZero():
		dst = AppendBytes(append(dst, versionKindPut), v.Key)
	default:
		dst = kv.AppendLifetime(AppendBytes(append(dst, versionKindExpiring), v.Key), v.Life)
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.Head)+len(v.Value)))
	return kv.AppendInSteps(append(dst, v.Head...), v.Value)
}

func appendVersions(dst []byte, vs []Version) []byte {
	for i := range vs {
		dst = vs[i].append(dst)
	}
	return dst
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
	case KindExpire:
		dst = appendExpire(dst, c)
	case KindAdopt:
		dst = appendAdopt(dst, c)
	case KindImport:
		dst = AppendImport(dst, c.Revision, c.Timestamp, c.Versions, c.Rows)
	default:
		dst = appendTransaction(dst, c)
	}
	return dst
}

// decoder parses an encoded command. After the first failure, all its methods return zero values.
type decoder struct {
	codec.Reader
	newer bool // the failure is due to a newer format, not corruption
}

// unknown fails the decoding on a value that this binary does not know. The entry's checksum was
// valid, so a newer binary must have written the value.
func (d *decoder) unknown(what string) {
	d.newer = d.newer || !d.Failed()
	d.Fail(what)
}

// bytes reads a byte string. An empty string is returned as a non-nil slice.
func (d *decoder) bytes() []byte { return d.Take(d.Count(1)) }

func (d *decoder) timestamp() kv.Timestamp {
	ts := kv.Timestamp(d.Uint64())
	if ts == 0 {
		d.Fail("missing timestamp")
	}
	return ts
}

func (d *decoder) versions(dst []Version) []Version {
	dst = d.optionalVersions(dst)
	if len(dst) == 0 {
		d.Fail("no versions to write")
	}
	return dst
}

func (d *decoder) optionalVersions(dst []Version) []Version {
	for range d.Count(2) {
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
	case versionKindExpiring:
		v.Life = d.lifetime()
		v.Value = d.bytes()
	case versionKindDel:
		v.Tombstone = true
	default:
		d.unknown("unknown write kind")
	}
	return v
}

// descriptor decodes the remaining bytes as a descriptor. The result does not alias the entry,
// because descriptors outlive it.
func (d *decoder) descriptor() *kv.Descriptor {
	format := kv.AppendDescriptor(nil, &kv.Descriptor{})[:1]
	x, err := kv.DecodeDescriptor(append(format, d.Take(len(d.Rest()))...))
	switch {
	case kv.KindOf(err) == kv.TooNew:
		d.unknown("unknown descriptor format")
	case err != nil:
		d.Fail(err.Error())
	}
	return x
}

// decode decodes one command into c, reusing c's memory.
func decode(b []byte, c *Command) *kv.Error {
	d := decoder{Reader: codec.NewReader(b)}
	*c = Command{
		Kind:         Kind(d.Byte()),
		Versions:     c.Versions[:0],
		Locks:        c.Locks[:0],
		Participants: c.Participants[:0],
		Rows:         c.Rows[:0],
	}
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
		c.Revision = kv.Revision(d.timestamp())
		c.Attached = d.bytes()
		d.rows(c)
	case KindExpire:
		d.expire(c)
	case KindAdopt:
		d.adopt(c)
	case KindImport:
		d.imported(c)
	default:
		d.transaction(c)
	}
	if len(d.Rest()) > 0 {
		d.Fail("unexpected trailing bytes")
	}
	if d.newer {
		return kv.Newer("a command of kind %d: %s", byte(c.Kind), d.Failure())
	}
	if d.Failed() {
		return kv.Errorf(kv.Corruption, "cannot decode a command of kind %d (%d bytes): %s",
			byte(c.Kind), len(b), d.Failure())
	}
	return nil
}

// Each decodes the commands of an entry and calls f for each one, in order. It stops at the first
// error.
func Each(data []byte, f func(*Command) *kv.Error) *kv.Error {
	if len(data) > 0 && data[0] > Format {
		return kv.Newer("a log entry has format %d, but this binary supports only formats up to %d", data[0], Format)
	}
	if len(data) == 0 || data[0] != Format {
		return kv.Errorf(kv.Corruption, "a log entry of %d bytes does not start with format byte %d", len(data), Format)
	}
	var c Command
	for d := (decoder{Reader: codec.NewReader(data[1:])}); len(d.Rest()) > 0; {
		b := d.bytes()
		if d.Failed() {
			return kv.Errorf(kv.Corruption, "cannot decode a log entry of %d bytes: %s", len(data), d.Failure())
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

// RaisesGC reports whether an entry contains a command that raises the GC threshold.
func RaisesGC(data []byte) (raises bool) {
	_ = Each(data, func(c *Command) *kv.Error { // an undecodable command raises nothing
		raises = raises || c.Kind == KindGC || (c.Kind == KindRevise || c.Kind == KindImport) && c.Timestamp != 0
		return nil
	})
	return raises
}

// Several reports whether an entry has more than one command. It does not validate the entry.
func Several(data []byte) bool {
	r := codec.NewReader(data)
	return r.Byte() == Format && len(r.Bytes()) > 0 && len(r.Rest()) > 0
}
