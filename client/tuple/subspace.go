package tuple

import (
	"bytes"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/codec/tuples"
	"github.com/kvd-db/kvd/kv"
)

// Subspace is the set of tuples under one key prefix, such as a table, an index or a tenant. The
// zero value has an empty prefix.
type Subspace struct{ prefix string }

// Sub returns the subspace of the tuples that begin with the given elements.
func Sub(elements ...any) Subspace { return Subspace{}.Sub(elements...) }

// FromBytes returns the subspace with a raw prefix, which does not have to be an encoded tuple.
func FromBytes(prefix []byte) Subspace { return Subspace{string(prefix)} }

// Sub returns the nested subspace of the tuples in s that begin with the given elements.
func (s Subspace) Sub(elements ...any) Subspace { return FromBytes(s.Pack(elements)) }

// Bytes returns the subspace's prefix.
func (s Subspace) Bytes() []byte { return []byte(s.prefix) }

// String returns the subspace's prefix in the notation that kvcli and the console read.
func (s Subspace) String() string { return keytext.Key(s.Bytes()) }

// Pack encodes a tuple as a key in the subspace.
func (s Subspace) Pack(t Tuple) []byte { return t.Append(s.Bytes()) }

// Unpack decodes a key produced by Pack. It fails if the key is not in the subspace.
func (s Subspace) Unpack(key []byte) (Tuple, error) {
	if !s.Contains(key) {
		return nil, kv.Errorf(kv.Invalid, "the key %s is not in the subspace %s",
			keytext.Brief(key), keytext.Brief(s.Bytes()))
	}
	return Unpack(key[len(s.prefix):])
}

// Contains reports whether key is the prefix itself or lies in Range. This is stricter than a
// prefix test: the key of ("a\x00") starts with the key of ("a"), but is not in its subspace.
func (s Subspace) Contains(key []byte) bool {
	rest, ok := bytes.CutPrefix(key, s.Bytes())
	return ok && (len(rest) == 0 || rest[0] != tuples.Escape)
}

// Range returns the key range of all tuples in the subspace, except the empty tuple. Deletions refuse
// the range of a subspace without a prefix.
func (s Subspace) Range() client.Range {
	if s.prefix == "" {
		return client.Range{Start: []byte{}, End: []byte{tuples.Escape}}
	}
	return client.Range{Start: append(s.Bytes(), 0), End: append(s.Bytes(), tuples.Escape)}
}
