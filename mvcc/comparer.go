package mvcc

import (
	"bytes"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// comparerName is stored in every sstable, and Pebble refuses to open a store with a different
// comparer name. It must never change.
const comparerName = "kvd.v1"

// comparer orders engine keys bytewise by prefix and then bytewise by suffix, with the empty suffix
// first. Every prefix ends in the sentinel 0x00, so all versions of "a" sort before "a\x00". A
// version suffix holds the complement of the timestamp, so the newest version sorts first.
var comparer = pebble.Comparer{
	Name:                 comparerName,
	Split:                splitKey,
	Compare:              compareKeys,
	Equal:                bytes.Equal,
	ComparePointSuffixes: bytes.Compare,
	CompareRangeSuffixes: bytes.Compare,
	AbbreviatedKey:       abbreviatedKey,
	Separator:            separator,
	Successor:            successor,
	ImmediateSuccessor:   func(dst, prefix []byte) []byte { return append(append(dst, prefix...), sentinel) },
	ValidateKey:          validateKey,
	FormatKey:            func(k []byte) fmt.Formatter { return formattedKey(k) },
}

// splitKey returns the length of the key's prefix; it implements pebble.Comparer.Split. The last
// byte of a key is the length of the suffix, including that byte. A key without a suffix ends in
// the sentinel, which reads as length 0.
func splitKey(k []byte) int {
	if len(k) == 0 {
		return 0
	}
	n := int(k[len(k)-1])
	if n > len(k) {
		return len(k) // malformed: validateKey reports it
	}
	return len(k) - n
}

func compareKeys(a, b []byte) int {
	i, j := splitKey(a), splitKey(b)
	if c := bytes.Compare(a[:i], b[:j]); c != 0 {
		return c
	}
	return bytes.Compare(a[i:], b[j:])
}

// bareKey returns the key's prefix without the sentinel. ok is false if the key has no sentinel.
func bareKey(k []byte) (bare []byte, ok bool) {
	n := splitKey(k)
	if n == 0 || k[n-1] != sentinel {
		return nil, false
	}
	return k[:n-1], true
}

func abbreviatedKey(k []byte) uint64 {
	bare, ok := bareKey(k)
	if !ok {
		return 0
	}
	return pebble.DefaultComparer.AbbreviatedKey(bare)
}

// separator appends a short key in [a, b) to dst.
func separator(dst, a, b []byte) []byte {
	x, ok := bareKey(a)
	y, ok2 := bareKey(b)
	if !ok || !ok2 || len(x) == 0 || len(y) == 0 || bytes.Equal(x, y) {
		return append(dst, a...)
	}
	n := len(dst)
	dst = pebble.DefaultComparer.Separator(dst, x, y)
	// The key could not be shortened. x with a sentinel but no suffix would sort before a version
	// of x, and so possibly before a.
	if bytes.Equal(dst[n:], x) {
		return append(dst[:n], a...)
	}
	return append(dst, sentinel)
}

// successor appends a short key that is greater than or equal to a to dst.
func successor(dst, a []byte) []byte {
	bare, ok := bareKey(a)
	if !ok {
		if len(a) == 0 {
			return append(dst, sentinel)
		}
		return append(dst, a...)
	}
	n := len(dst)
	dst = pebble.DefaultComparer.Successor(dst, bare)
	if bytes.Equal(dst[n:], bare) {
		return append(dst[:n], a...)
	}
	return append(dst, sentinel)
}

// validateKey checks the structure that splitKey relies on. It ignores the kind byte, because
// Pebble also validates keys whose leading bytes were stripped.
func validateKey(k []byte) error {
	if len(k) == 0 {
		return nil
	}
	n := int(k[len(k)-1])
	switch {
	case n == len(k): // the key consists of a suffix only
		return nil
	case n > len(k) || k[len(k)-n-1] != sentinel:
		return fmt.Errorf("engine key %x is malformed: it has no sentinel byte before its suffix of %d bytes", k, n)
	}
	return nil
}

type formattedKey []byte

func (k formattedKey) Format(s fmt.State, _ rune) {
	n := splitKey(k)
	_, _ = fmt.Fprintf(s, "%x@%x", []byte(k[:n]), []byte(k[n:]))
}
