// Package tuples is the encoding of FoundationDB's tuple layer. Package client/tuple offers it to
// programs and documents the elements. It lies below package kv, so that errors can show tuples.
package tuples

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"math/bits"
	"reflect"
)

// These are the sizes of elements.
const (
	UUIDBytes         = 16
	VersionstampBytes = 12
	IntegerBytesMax   = math.MaxUint8
)

// Escape follows a zero byte that is not a terminator. No element begins with it, so it also ends the
// range of the tuples that continue a key.
const Escape = 0xff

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

	longInteger = 9
)

// Append appends the encoded elements to b. It panics if an element has an unsupported type or is an
// integer of more than IntegerBytesMax bytes.
func Append(b []byte, elements ...any) []byte {
	for _, e := range elements {
		b = appendElement(b, e)
	}
	return b
}

// appendElement goes by the underlying type of e, so that named types need no conversion.
func appendElement(b []byte, e any) []byte {
	v := reflect.ValueOf(e)
	switch kind := v.Kind(); {
	case e == nil:
		return append(b, codeNil)
	case kind == reflect.String:
		return appendString(append(b, codeString), v.String())
	case v.CanInt() && v.Int() < 0:
		return appendWord(b, -uint64(v.Int()), true)
	case v.CanInt():
		return appendWord(b, uint64(v.Int()), false)
	case v.CanUint():
		return appendWord(b, v.Uint(), false)
	case kind == reflect.Float32: // converting through float64 could alter a NaN
		x, _ := as[float32](v)
		return sortableFloat(binary.BigEndian.AppendUint32(append(b, codeFloat32), math.Float32bits(x)), 4)
	case kind == reflect.Float64:
		return sortableFloat(binary.BigEndian.AppendUint64(append(b, codeFloat64), math.Float64bits(v.Float())), 8)
	case kind == reflect.Bool && v.Bool():
		return append(b, codeTrue)
	case kind == reflect.Bool:
		return append(b, codeFalse)
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return appendString(append(b, codeBytes), v.Bytes())
	}
	return appendComposite(b, v)
}

func appendComposite(b []byte, v reflect.Value) []byte {
	if x, ok := as[[UUIDBytes]byte](v); ok {
		return append(append(b, codeUUID), x[:]...)
	}
	if x, ok := as[[VersionstampBytes]byte](v); ok {
		return append(append(b, codeVersionstamp), x[:]...)
	}
	if x, ok := as[*big.Int](v); ok {
		return appendInteger(b, x.Bytes(), x.Sign() < 0)
	}
	nested, ok := as[[]any](v)
	if !ok {
		panic(fmt.Sprintf("tuple: unsupported element type %s: the package documentation lists the supported types",
			v.Type()))
	}
	b = append(b, codeNested)
	for _, inner := range nested {
		b = appendElement(b, inner)
		if inner == nil {
			b = append(b, Escape)
		}
	}
	return append(b, codeNil)
}

// as converts v to T, if Go allows that.
func as[T any](v reflect.Value) (x T, ok bool) {
	if t := reflect.TypeFor[T](); v.CanConvert(t) {
		return reflect.TypeAssert[T](v.Convert(t))
	}
	return x, false
}

func appendString[S string | []byte](b []byte, s S) []byte {
	for i := range len(s) {
		b = append(b, s[i])
		if s[i] == 0 {
			b = append(b, Escape)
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
	if len(magnitude) > IntegerBytesMax {
		panic(fmt.Sprintf("tuple: an integer has %d bytes, the limit is %d", len(magnitude), IntegerBytesMax))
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
