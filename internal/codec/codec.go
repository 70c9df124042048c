// Package codec reads the primitives of all of kvd's binary formats: bytes, big-endian numbers,
// unsigned varints in their shortest form, and length-prefixed byte strings. Each format is defined
// by the package that owns it, and is written with the append functions of package kv and
// encoding/binary.
package codec

import (
	"bytes"
	"encoding/binary"
)

// Reader consumes values from the front of a byte slice. Failures are sticky: after the first one,
// no input remains, every read returns a zero value, and Failure returns the reason. A decoder can
// therefore read all its fields and check for failure once, at the end.
//
// Returned slices alias the input, except for those from BytesCopy.
type Reader struct {
	// Padded accepts varints that are not in their shortest form. Set it for input from clients
	// written in other languages; all other data has exactly one encoding.
	Padded  bool
	rest    []byte
	failure string
}

// The failures that a Reader detects itself.
const (
	cutShort  = "unexpected end of data"
	badNumber = "varint is truncated or exceeds 64 bits"
	padded    = "varint is not in its shortest form"
)

// NewReader returns a Reader for b.
func NewReader(b []byte) Reader { return Reader{rest: b} }

// Fail records a failure, unless one is already recorded, and discards the remaining input.
func (r *Reader) Fail(why string) {
	if r.failure == "" {
		r.failure = why
	}
	r.rest = nil
}

// Failure returns the reason for the first failure, or "" if there has been none.
func (r *Reader) Failure() string { return r.failure }

// Failed reports whether a failure has been recorded.
func (r *Reader) Failed() bool { return r.failure != "" }

// Done reports whether all input was read without a failure.
func (r *Reader) Done() bool { return r.failure == "" && len(r.rest) == 0 }

// Rest returns the unread input.
func (r *Reader) Rest() []byte { return r.rest }

// Take reads n bytes. It fails and returns nil if fewer remain.
func (r *Reader) Take(n int) []byte {
	if uint(n) > uint(len(r.rest)) {
		r.Fail(cutShort)
		return nil
	}
	v := r.rest[:n:n]
	r.rest = r.rest[n:]
	return v
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.rest) == 0 {
		r.Fail(cutShort)
		return 0
	}
	v := r.rest[0]
	r.rest = r.rest[1:]
	return v
}

// Uint32 reads 4 bytes, big-endian.
func (r *Reader) Uint32() uint32 {
	if len(r.rest) < 4 {
		r.Fail(cutShort)
		return 0
	}
	v := binary.BigEndian.Uint32(r.rest)
	r.rest = r.rest[4:]
	return v
}

// Uint64 reads 8 bytes, big-endian.
func (r *Reader) Uint64() uint64 {
	if len(r.rest) < 8 {
		r.Fail(cutShort)
		return 0
	}
	v := binary.BigEndian.Uint64(r.rest)
	r.rest = r.rest[8:]
	return v
}

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	if len(r.rest) > 0 && r.rest[0] < 0x80 {
		v := uint64(r.rest[0])
		r.rest = r.rest[1:]
		return v
	}
	v, n := binary.Uvarint(r.rest)
	switch {
	case n <= 0:
		r.Fail(badNumber)
		return 0
	case r.rest[n-1] == 0 && !r.Padded:
		r.Fail(padded)
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// Count reads the length of a list. The remaining input must have at least elementBytes for each
// element, so that a corrupt count cannot cause a huge allocation.
func (r *Reader) Count(elementBytes int) int {
	n := r.Uvarint()
	if n > uint64(len(r.rest)/elementBytes) {
		r.Fail(cutShort)
		return 0
	}
	return int(n)
}

// Bytes reads a length-prefixed byte string. It returns nil for an empty string.
func (r *Reader) Bytes() []byte {
	n := r.Uvarint()
	if n > uint64(len(r.rest)) {
		r.Fail(cutShort)
		return nil
	}
	if n == 0 {
		return nil
	}
	v := r.rest[:n:n]
	r.rest = r.rest[n:]
	return v
}

// BytesCopy is like Bytes, but returns a copy.
func (r *Reader) BytesCopy() []byte { return bytes.Clone(r.Bytes()) }
