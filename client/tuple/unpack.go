package tuple

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"

	"github.com/kvd-db/kvd/kv"
)

// depthMax limits the nesting of tuples. Deeper nesting cannot fit in a key.
const depthMax = kv.KeyBytesMax / 2

// Unpack decodes a key produced by Pack. The elements share no memory with the key.
func Unpack(key []byte) (Tuple, error) {
	d := decoder{rest: key}
	t := Tuple{}
	for len(d.rest) > 0 {
		at := len(key) - len(d.rest)
		t = append(t, d.element(0))
		if d.problem != "" {
			return nil, kv.Errorf(kv.Invalid, "%.64q is not a valid tuple: the element at offset %d %s",
				key, at, d.problem)
		}
	}
	return t, nil
}

// decoder decodes a packed tuple. After the first error it reads only zero bytes, which terminate
// every element.
type decoder struct {
	rest    []byte
	problem string
}

func (d *decoder) fail(problem string) {
	d.rest = nil
	d.problem = cmp.Or(d.problem, problem)
}

const cutOff = "is truncated"

// take consumes the next n bytes and returns a copy.
func (d *decoder) take(n int) []byte {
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
func (d *decoder) skip(b byte) (found bool) {
	d.rest, found = bytes.CutPrefix(d.rest, []byte{b})
	return found
}

func (d *decoder) element(depth int) any {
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
		return UUID(d.take(len(UUID{})))
	case codeVersionstamp:
		return Versionstamp(d.take(len(Versionstamp{})))
	}
	if n := int(code) - codeZero; max(n, -n) <= longInteger {
		return d.integer(max(n, -n), n < 0)
	}
	d.fail(fmt.Sprintf("has the unknown type 0x%02x", code))
	return nil
}

func (d *decoder) bytes() []byte {
	for b := []byte{}; ; b = append(b, 0) {
		part, rest, ended := bytes.Cut(d.rest, []byte{0})
		b = append(b, part...)
		d.rest = rest
		if !ended {
			d.fail(cutOff)
		}
		escaped := d.skip(escape)
		if !escaped {
			return b
		}
	}
}

func (d *decoder) nested(depth int) Tuple {
	if depth > depthMax {
		d.fail(fmt.Sprintf("is nested more than %d deep", depthMax))
	}
	for t := (Tuple{}); ; {
		e := d.element(depth)
		if e == nil {
			escaped := d.skip(escape)
			if !escaped {
				return t
			}
		}
		t = append(t, e)
	}
}

func (d *decoder) float(n int) []byte {
	b := d.take(n)
	if b[0]&signBit == 0 {
		invert(b)
	} else {
		b[0] &^= signBit
	}
	return b
}

func (d *decoder) integer(n int, negative bool) any {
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
