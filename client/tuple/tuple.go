// Package tuple encodes composite keys so that they sort element by element. For example, ("user",
// 9) sorts before ("user", 10).
//
//	users := tuple.Sub("user")
//	c.Put(ctx, users.Pack(tuple.Tuple{42, "email"}), value)
//	for p, err := range c.Scan(ctx, users.Sub(42).Range()) { t, err := users.Unpack(p.Key) ... }
//
// The encoding is that of FoundationDB's tuple layer, so its libraries for other languages read and
// write the same keys. Elements of different types sort by type, in this order:
//
//	element                      decoded as
//	nil                          nil
//	[]byte                       []byte
//	string                       string
//	Tuple                        Tuple
//	any integer, *big.Int        int64; uint64 or *big.Int if it does not fit
//	float32, float64             the same type
//	bool                         bool
//	UUID, Versionstamp           the same type
package tuple

import (
	"fmt"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/codec/keytext"
	"github.com/kvd-db/kvd/internal/codec/tuples"
	"github.com/kvd-db/kvd/kv"
)

// Tuple is an ordered list of elements. An element of a named type is encoded as its underlying type:
// client.Timestamp as an integer, and uuid.UUID, like every array of 16 bytes, as a UUID.
type Tuple []any

// UUID is an RFC 4122 UUID in network byte order.
type UUID [16]byte

// Versionstamp is a complete FoundationDB versionstamp, including its two user bytes. In a key from
// client.Tx.Append, it holds the commit's timestamp in 8 bytes and the append's position in 4, big-endian.
type Versionstamp [12]byte

// Pack encodes the tuple as a key. It panics if an element has an unsupported type or is an integer
// of more than 255 bytes.
func (t Tuple) Pack() []byte { return t.Append(nil) }

// Append appends the encoded tuple to b and returns the result. It panics in the same cases as
// Pack.
func (t Tuple) Append(b []byte) []byte { return tuples.Append(b, t...) }

// Unpack decodes a key produced by Pack. The elements share no memory with the key.
func Unpack(key []byte) (Tuple, error) {
	t, err := tuples.Unpack[Tuple, UUID, Versionstamp](key)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "%s is not a valid tuple: %v", keytext.Brief(key), err)
	}
	return t, nil
}

// Range returns the key range of all longer tuples that begin with t.
func (t Tuple) Range() client.Range { return Sub(t...).Range() }

// String returns the tuple in the notation that kvcli and the console read, such as @("user",7). A
// tuple that cannot be packed is printed as a slice.
func (t Tuple) String() (text string) {
	defer func() {
		if recover() != nil {
			text = fmt.Sprint([]any(t))
		}
	}()
	return keytext.Packed(t.Pack())
}
