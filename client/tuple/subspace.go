package tuple

import (
	"bytes"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Subspace is the tuples behind one prefix: a table, an index, a tenant. The zero value has no prefix.
type Subspace struct{ prefix string }

// Sub is the subspace of the tuples that begin with these elements.
func Sub(elements ...any) Subspace { return Subspace{}.Sub(elements...) }

// FromBytes is the subspace behind a prefix that need not be a tuple.
func FromBytes(prefix []byte) Subspace { return Subspace{string(prefix)} }

// Sub is the part of the subspace whose tuples begin with these elements.
func (s Subspace) Sub(elements ...any) Subspace { return FromBytes(s.Pack(elements)) }

// Bytes is the prefix.
func (s Subspace) Bytes() []byte { return []byte(s.prefix) }

// Pack is the key of a tuple in the subspace.
func (s Subspace) Pack(t Tuple) []byte { return t.Append(s.Bytes()) }

// Unpack is the inverse of Pack.
func (s Subspace) Unpack(key []byte) (Tuple, error) {
	if !s.Contains(key) {
		return nil, kv.Errorf(kv.Invalid, "the key %.64q is not in the subspace %.64q", key, s.prefix)
	}
	return Unpack(key[len(s.prefix):])
}

// Contains reports whether a key is the prefix itself, or in Range. That of ("a\x00") begins as that of ("a") does, and is not in it.
func (s Subspace) Contains(key []byte) bool {
	rest, ok := bytes.CutPrefix(key, s.Bytes())
	return ok && (len(rest) == 0 || rest[0] != escape)
}

// Range is the keys of all tuples of the subspace but the empty one.
func (s Subspace) Range() client.Range {
	return client.Range{Start: append(s.Bytes(), codeNil), End: append(s.Bytes(), escape)}
}
