package tuples

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
)

// DepthMax limits the nesting of tuples. Deeper nesting cannot fit in a key of 8 KiB.
const DepthMax = 4 << 10

// Unpack decodes a key. T, U and V are the types for tuples, UUIDs and versionstamps. The elements
// share no memory with the key.
func Unpack[T ~[]any, U ~[UUIDBytes]byte, V ~[VersionstampBytes]byte](key []byte) (T, error) {
	d := decoder[T, U, V]{reader{rest: key}}
	t := T{}
	for len(d.rest) > 0 {
		at := len(key) - len(d.rest)
		t = append(t, d.element(0))
		if d.problem != "" {
			return nil, fmt.Errorf("the element at offset %d %s", at, d.problem)
		}
	}
	return t, nil
}

// decoder decodes elements into the types that Unpack was given.
type decoder[T ~[]any, U ~[UUIDBytes]byte, V ~[VersionstampBytes]byte] struct{ reader }

// reader consumes a packed tuple. After the first error it reads only zero bytes, which terminate
// every element.
type reader struct {
	rest    []byte
	problem string
}

func (d *reader) fail(problem string) {
	d.rest = nil
	d.problem = cmp.Or(d.problem, problem)
}

const cutOff = "is truncated"

// take consumes the next n bytes and returns a copy.
func (d *reader) take(n int) []byte {
	b := make([]byte, n)
	copied := copy(b, d.rest)
	if copied < n {
		d.fail(cutOff)
		return b
	}
	d.rest = d.rest[n:]
	return b
}

// skip consumes the next byte if it equals b.
func (d *reader) skip(b byte) (found bool) {
	d.rest, found = bytes.CutPrefix(d.rest, []byte{b})
	return found
}

func (d *decoder[T, U, V]) element(depth int) any {
	code := d.take(1)[0]
	switch code {
	case codeNil:
		return nil
	case codeBytes:
		return d.bytes()
	case codeString:
		return string(d.bytes())
	case codeNested:
		return d.nested(depth + 1)
	case codeFloat32:
		return math.Float32frombits(binary.BigEndian.Uint32(d.float(4)))
	case codeFloat64:
		return math.Float64frombits(binary.BigEndian.Uint64(d.float(8)))
	case codeFalse, codeTrue:
		return code == codeTrue
	case codeUUID:
		return U(d.take(UUIDBytes))
	case codeVersionstamp:
		return V(d.take(VersionstampBytes))
	}
	if n := int(code) - codeZero; max(n, -n) <= longInteger {
		return d.integer(max(n, -n), n < 0)
	}
	d.fail(fmt.Sprintf("has the unknown type 0x%02x", code))
	return nil
}

func (d *reader) bytes() []byte {
	for b := []byte{}; ; b = append(b, 0) {
		part, rest, ended := bytes.Cut(d.rest, []byte{0})
		b = append(b, part...)
		d.rest = rest
		if !ended {
			d.fail(cutOff)
		}
		escaped := d.skip(Escape)
		if !escaped {
			return b
		}
	}
}

func (d *decoder[T, U, V]) nested(depth int) T {
	if depth > DepthMax {
		d.fail(fmt.Sprintf("is nested more than %d deep", DepthMax))
	}
	for t := (T{}); ; {
		e := d.element(depth)
		if e == nil {
			escaped := d.skip(Escape)
			if !escaped {
				return t
			}
		}
		t = append(t, e)
	}
}

func (d *reader) float(n int) []byte {
	b := d.take(n)
	if b[0]&signBit == 0 {
		invert(b)
	} else {
		b[0] &^= signBit
	}
	return b
}

func (d *reader) integer(n int, negative bool) any {
	take := func(n int) []byte {
		b := d.take(n)
		if negative {
			invert(b)
		}
		return b
	}
	if n == longInteger {
		n = int(take(1)[0])
	}
	x := new(big.Int).SetBytes(take(n))
	if negative {
		x.Neg(x)
	}
	switch {
	case x.IsInt64():
		return x.Int64()
	case x.IsUint64():
		return x.Uint64()
	}
	return x
}
