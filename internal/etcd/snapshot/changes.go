package snapshot

import (
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvd-db/kvd/kv"
)

// revisionKey identifies a change in the bucket "key" by its revision and its position within that
// revision. It is encoded as 8 bytes, an underscore and 8 bytes, followed by "t" for a deletion.
type revisionKey struct {
	revision kv.Revision
	position uint64
	deleted  bool
}

const (
	revisionKeyBytes = 17
	separator        = '_'
	tombstone        = 't'
)

func parseRevisionKey(b []byte) (p revisionKey, ok bool) {
	p.deleted = len(b) == revisionKeyBytes+1 && b[revisionKeyBytes] == tombstone
	if len(b) != revisionKeyBytes && !p.deleted || b[8] != separator {
		return p, false
	}
	p.revision = kv.Revision(binary.BigEndian.Uint64(b))
	p.position = binary.BigEndian.Uint64(b[9:])
	return p, p.revision <= math.MaxInt64
}

// errStopIteration ends an iteration early without indicating a failure.
var errStopIteration = errors.New("enough")

// Changes yields all changes in revision order. For compacted revisions, the file has only the
// newest version of each key. A yielded change is valid until the next iteration.
//
// A change without a key only records that the store reached its revision. Such changes are written
// by etcdutl snapshot restore --bump-revision.
func (f *File) Changes() iter.Seq2[*kv.Change, error] {
	return func(yield func(*kv.Change, error) bool) {
		var c kv.Change
		err := f.each(bucketKey, func(key, value []byte) error {
			at, ok := parseRevisionKey(key)
			c = kv.Change{Deleted: at.deleted}
			if !ok || parseKeyValue(value, &c.KeyValue) != nil {
				return kv.Errorf(kv.Invalid, "the file is damaged: invalid change record at %x", key)
			}
			c.ModRevision = at.revision
			if at.deleted {
				c.KeyValue = kv.KeyValue{Key: c.Key, ModRevision: at.revision}
			}
			if len(c.Key) > 0 && !c.Deleted &&
				(c.CreateRevision == 0 || c.CreateRevision > c.ModRevision || c.Version <= 0) {
				return kv.Errorf(kv.Invalid, "the file is damaged: key %q has inconsistent metadata (create revision %d, mod revision %d, version %d)", c.Key, c.CreateRevision, c.ModRevision, c.Version)
			}
			if !yield(&c, nil) {
				return errStopIteration
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopIteration) {
			yield(nil, err)
		}
	}
}

// Leases yields all leases, without their attached keys. Each key refers to its lease in its Lease
// field.
func (f *File) Leases() iter.Seq2[kv.LeaseState, error] {
	return func(yield func(kv.LeaseState, error) bool) {
		err := f.each(bucketLease, func(key, value []byte) error {
			l, err := parseLease(value)
			if err != nil || l.ID == 0 || l.TTL <= 0 {
				return kv.Errorf(kv.Invalid, "the file is damaged: invalid lease record at %x", key)
			}
			if !yield(l, nil) {
				return errStopIteration
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopIteration) {
			yield(kv.LeaseState{}, err)
		}
	}
}

// Field numbers in etcd's KeyValue and Lease protobuf messages.
const (
	fieldKey            = 1
	fieldCreateRevision = 2
	fieldModRevision    = 3
	fieldVersion        = 4
	fieldValue          = 5
	fieldLease          = 6

	fieldLeaseID  = 1
	fieldLeaseTTL = 2 // seconds
)

// fields calls number for each varint field and text for each length-delimited field of a protobuf
// message. It skips fields of other wire types.
func fields(b []byte, number func(protowire.Number, uint64), text func(protowire.Number, []byte)) error {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
		switch kind {
		case protowire.VarintType:
			var v uint64
			v, n = protowire.ConsumeVarint(b)
			if n >= 0 {
				number(field, v)
			}
		case protowire.BytesType:
			var v []byte
			v, n = protowire.ConsumeBytes(b)
			if n >= 0 {
				text(field, v)
			}
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
	}
	return nil
}

func parseKeyValue(b []byte, x *kv.KeyValue) error {
	return fields(b, func(f protowire.Number, v uint64) {
		switch f {
		case fieldCreateRevision:
			x.CreateRevision = kv.Revision(v)
		case fieldModRevision:
			x.ModRevision = kv.Revision(v)
		case fieldVersion:
			x.Version = int64(v)
		case fieldLease:
			x.Lease = kv.LeaseID(v)
		}
	}, func(f protowire.Number, v []byte) {
		switch f {
		case fieldKey:
			x.Key = v
		case fieldValue:
			x.Value = v
		}
	})
}

func parseLease(b []byte) (l kv.LeaseState, err error) {
	err = fields(b, func(f protowire.Number, v uint64) {
		switch f {
		case fieldLeaseID:
			l.ID = kv.LeaseID(v)
		case fieldLeaseTTL:
			l.TTL = time.Duration(min(v, uint64(math.MaxInt64/time.Second))) * time.Second
		}
	}, func(protowire.Number, []byte) {})
	return l, err
}
