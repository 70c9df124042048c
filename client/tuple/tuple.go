// Package tuple makes keys of several parts that sort as the parts do: ("user", 9) before ("user", 10).
//
//	users := tuple.Sub("user")
//	c.Put(ctx, users.Pack(tuple.Tuple{42, "email"}), value)
//	for p, err := range c.Scan(ctx, users.Sub(42).Range()) { t, err := users.Unpack(p.Key) ... }
//
// The bytes are those of FoundationDB's tuple layer, so its libraries in other languages read and write the same keys.
// Elements of different types sort by type, in this order:
//
//	element                      comes back as
//	nil                          nil
//	[]byte                       []byte
//	string                       string
//	Tuple                        Tuple
//	any integer, *big.Int        int64; uint64 or *big.Int if it does not fit
//	float32, float64             the same
//	bool                         bool
//	UUID, Versionstamp           the same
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

// Tuple is elements in order. Types that are defined as one of the basic ones, such as client.Timestamp, count as that.
type Tuple []any

// UUID is one of RFC 4122, in network byte order.
type UUID [16]byte

// Versionstamp is one that FoundationDB has filled in, with its two bytes of the user's. kvd keeps them and makes none.
type Versionstamp [12]byte

// The first byte of an element. An integer of n bytes has codeZero + n, a negative one codeZero - n; from 9 bytes on a length follows.
const (
	codeNil          = 0x00 // also ends a string or a nested tuple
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
	escape           = 0xff // after a zero byte that ends nothing

	longInteger = 9
)

// Pack is the tuple as a key. It panics at an element of another type, and at an integer of more than 255 bytes.
func (t Tuple) Pack() []byte { return t.Append(nil) }

// Append is Pack behind what b has.
func (t Tuple) Append(b []byte) []byte {
	for _, e := range t {
		b = appendElement(b, e)
	}
	return b
}

// Range is the keys of all longer tuples that begin with this one.
func (t Tuple) Range() client.Range { return Sub(t...).Range() }

func appendElement(b []byte, e any) []byte {
	switch x := e.(type) {
	case nil:
		return append(b, codeNil)
	case Tuple:
		b = append(b, codeNested)
		for _, inner := range x {
			if b = appendElement(b, inner); inner == nil {
				b = append(b, escape)
			}
		}
		return append(b, codeNil)
	case *big.Int:
		return appendInteger(b, x.Bytes(), x.Sign() < 0)
	case float32: // by way of a float64 a NaN could change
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
	panic(fmt.Sprintf("tuple: a %s cannot be an element: the package's documentation lists what can", v.Type()))
}

func appendString[S string | []byte](b []byte, s S) []byte {
	for i := range len(s) {
		if b = append(b, s[i]); s[i] == 0 {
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

// appendInteger takes a magnitude without leading zeros.
func appendInteger(b, magnitude []byte, negative bool) []byte {
	if len(magnitude) > math.MaxUint8 {
		panic(fmt.Sprintf("tuple: an integer has %d bytes, the limit is %d", len(magnitude), math.MaxUint8))
	}
	start, n := len(b), byte(min(len(magnitude), longInteger))
	if b = append(b, codeZero+n); n == longInteger {
		b = append(b, byte(len(magnitude)))
	}
	if b = append(b, magnitude...); negative {
		b[start] = codeZero - n
		invert(b[start+1:])
	}
	return b
}

const signBit = 0x80

// sortableFloat changes the last n bytes so that they sort as the number does.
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
