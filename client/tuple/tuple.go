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
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"reflect"

	"github.com/kvd-db/kvd/client"
)

// Tuple is an ordered list of elements. An element of a named type, such as client.Timestamp, is
// encoded as its underlying basic type.
type Tuple []any

// UUID is an RFC 4122 UUID in network byte order.
type UUID [16]byte

// Versionstamp is a complete FoundationDB versionstamp, including its two user bytes. kvd stores
// versionstamps but does not generate them.
type Versionstamp [12]byte

// These type codes are the first byte of an encoded element. An integer of n bytes has the code
// codeZero + n, or codeZero - n if it is negative. For 9 or more bytes, a length byte follows the
// code.
const (
	codeNil          = 0x00 // also terminates a string or a nested tuple
	codeBytes        = 0x01
	codeString       = 0x02
	codeNested       = 0x05
	codeZero         = 0x14
	codeFloat32      = 0x20
	codeFloat64      = 0x21
	codeFalse        = 0x26
	codeTrue         = 0x27
	codeUUID         = 0x30
	codeVersionstamp = 0x33
	escape           = 0xff // follows a zero byte that is not a terminator

	longInteger = 9
)

// Pack encodes the tuple as a key. It panics if an element has an unsupported type or is an integer
// of more than 255 bytes.
func (t Tuple) Pack() []byte { return t.Append(nil) }

// Append appends the encoded tuple to b and returns the result. It panics in the same cases as
// Pack.
func (t Tuple) Append(b []byte) []byte {
	for _, e := range t {
		b = appendElement(b, e)
	}
	return b
}

// Range returns the key range of all longer tuples that begin with t.
func (t Tuple) Range() client.Range { return Sub(t...).Range() }

func appendElement(b []byte, e any) []byte {
	switch x := e.(type) {
	case nil:
		return append(b, codeNil)
	case Tuple:
		b = append(b, codeNested)
		for _, inner := range x {
			b = appendElement(b, inner)
			if inner == nil {
				b = append(b, escape)
			}
		}
		return append(b, codeNil)
	case *big.Int:
		return appendInteger(b, x.Bytes(), x.Sign() < 0)
	case float32: // converting through float64 could alter a NaN
		return sortableFloat(binary.BigEndian.AppendUint32(append(b, codeFloat32), math.Float32bits(x)), 4)
	case UUID:
		return append(append(b, codeUUID), x[:]...)
	case Versionstamp:
		return append(append(b, codeVersionstamp), x[:]...)
	}
	return appendBasic(b, reflect.ValueOf(e))
}

func appendBasic(b []byte, v reflect.Value) []byte {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		return appendString(append(b, codeString), v.String())
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return appendString(append(b, codeBytes), v.Bytes())
	case v.CanInt() && v.Int() < 0:
		return appendWord(b, -uint64(v.Int()), true)
	case v.CanInt():
		return appendWord(b, uint64(v.Int()), false)
	case v.CanUint():
		return appendWord(b, v.Uint(), false)
	case kind == reflect.Float32:
		return appendElement(b, float32(v.Float()))
	case kind == reflect.Float64:
		return sortableFloat(binary.BigEndian.AppendUint64(append(b, codeFloat64), math.Float64bits(v.Float())), 8)
	case kind == reflect.Bool && v.Bool():
		return append(b, codeTrue)
	case kind == reflect.Bool:
		return append(b, codeFalse)
	}
	panic(fmt.Sprintf("tuple: unsupported element type %s: the package documentation lists the supported types",
		v.Type()))
}

func appendString[S string | []byte](b []byte, s S) []byte {
	for i := range len(s) {
		b = append(b, s[i])
		if s[i] == 0 {
			b = append(b, escape)
		}
	}
	return append(b, codeNil)
}

func appendWord(b []byte, magnitude uint64, negative bool) []byte {
	var word [8]byte
	binary.BigEndian.PutUint64(word[:], magnitude)
	return appendInteger(b, word[bits.LeadingZeros64(magnitude)/8:], negative)
}

// appendInteger appends an integer, given its big-endian magnitude without leading zeros.
func appendInteger(b, magnitude []byte, negative bool) []byte {
	if len(magnitude) > math.MaxUint8 {
		panic(fmt.Sprintf("tuple: an integer has %d bytes, the limit is %d", len(magnitude), math.MaxUint8))
	}
	start, n := len(b), byte(min(len(magnitude), longInteger))
	b = append(b, codeZero+n)
	if n == longInteger {
		b = append(b, byte(len(magnitude)))
	}
	b = append(b, magnitude...)
	if negative {
		b[start] = codeZero - n
		invert(b[start+1:])
	}
	return b
}

const signBit = 0x80

// sortableFloat transforms the float in the last n bytes of b so that byte order matches numeric
// order.
func sortableFloat(b []byte, n int) []byte {
	if number := b[len(b)-n:]; number[0]&signBit != 0 {
		invert(number)
	} else {
		number[0] |= signBit
	}
	return b
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}
