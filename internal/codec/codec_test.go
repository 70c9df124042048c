package codec

import (
	"bytes"
	"encoding/binary"
	"math"
	"testing"
)

// encoding has one value of each sort.
func encoding() []byte {
	b := []byte{7}
	b = binary.BigEndian.AppendUint32(b, 1<<31)
	b = binary.BigEndian.AppendUint64(b, math.MaxUint64)
	b = binary.AppendUvarint(b, 127)
	b = binary.AppendUvarint(b, math.MaxUint64)
	b = append(b, 3, 'a', 'b', 'c')
	b = append(b, 0)
	b = append(b, 2, 1, 2)
	return append(b, 'x', 'y')
}

// read reports whether everything is as encoding wrote it.
func read(r *Reader) bool {
	ok := r.Byte() == 7 && r.Uint32() == 1<<31 && r.Uint64() == math.MaxUint64
	ok = ok && r.Uvarint() == 127 && r.Uvarint() == math.MaxUint64
	ok = ok && string(r.Bytes()) == "abc" && r.Bytes() == nil
	ok = ok && r.Count(1) == 2 && r.Byte() == 1 && r.Byte() == 2
	return ok && string(r.Take(2)) == "xy" && r.Done()
}

func TestReaderReadsWhatWasWritten(t *testing.T) {
	b := encoding()
	if r := NewReader(b); !read(&r) {
		t.Errorf("%q does not decode: %q, %d bytes are left", b, r.Failure(), len(r.Rest()))
	}
	if r := NewReader(append(b, 0)); read(&r) {
		t.Error("a byte too many is not noticed")
	}
	for n := range b {
		if r := NewReader(b[:n]); read(&r) || !r.Failed() {
			t.Errorf("the first %d bytes pass for all", n)
		}
	}
}

// TestFirstFailureSticks: whatever is read after it is zero.
func TestFirstFailureSticks(t *testing.T) {
	r := NewReader(encoding())
	r.Fail("first")
	r.Fail("second")
	if r.Failure() != "first" || r.Done() || len(r.Rest()) != 0 {
		t.Errorf("%q, %d bytes left", r.Failure(), len(r.Rest()))
	}
	if r.Byte() != 0 || r.Uint32() != 0 || r.Uint64() != 0 || r.Uvarint() != 0 || r.Count(1) != 0 || r.Bytes() != nil || r.Take(1) != nil || r.Failure() != "first" {
		t.Error("a reader that has failed still reads")
	}
}

func TestNumbersHaveOneForm(t *testing.T) {
	for _, c := range []struct {
		b            []byte
		want         uint64
		ok, okPadded bool
	}{
		{[]byte{0}, 0, true, true},
		{[]byte{0x80, 0x01}, 128, true, true},
		{[]byte{0x81, 0x00}, 1, false, true},
		{[]byte{0x80, 0x80, 0x00}, 0, false, true},
		{[]byte{0x80}, 0, false, false},
		{bytes.Repeat([]byte{0xff}, 10), 0, false, false},
	} {
		strict, lenient := NewReader(c.b), Reader{Padded: true, rest: c.b}
		if v := strict.Uvarint(); strict.Done() != c.ok || c.ok && v != c.want {
			t.Errorf("% x is %d, %q", c.b, v, strict.Failure())
		}
		if v := lenient.Uvarint(); lenient.Done() != c.okPadded || c.okPadded && v != c.want {
			t.Errorf("% x, which may be padded, is %d, %q", c.b, v, lenient.Failure())
		}
	}
}

// TestLengthsAskForNoMoreThanThereIs: a damaged length or count makes nobody allocate.
func TestLengthsAskForNoMoreThanThereIs(t *testing.T) {
	huge := binary.AppendUvarint(nil, math.MaxUint64)
	for name, read := range map[string]func(*Reader) bool{
		"bytes":            func(r *Reader) bool { return r.Bytes() == nil },
		"count":            func(r *Reader) bool { return r.Count(1) == 0 },
		"a negative count": func(r *Reader) bool { return r.Take(-1) == nil },
	} {
		r := NewReader(append(huge[:len(huge):len(huge)], "some more"...))
		if !read(&r) || !r.Failed() {
			t.Errorf("%s: not refused", name)
		}
	}
	r := NewReader([]byte{3, 1, 2, 3, 4, 5})
	if r.Count(2) != 0 || !r.Failed() {
		t.Error("3 elements of 2 bytes do not fit in 5")
	}
}
