// Package keytext prints keys in the notation that package literal parses. It lies below package kv,
// so that messages of every layer can name a key in a form that the user can type.
//
//	"user/7"                 quoted text, which can express any byte
//	@("user",7)              a tuple
//	"app/"@("user",7)        text, followed by a tuple
//
// The elements of a tuple are:
//
//	nil  true  -7  "text"  ("nested",1)
//	b"text"  bytes(00ff)                         a byte string
//	1.5  -inf  float32(1.5)  nan(7fc00000)       nan has the 4 or 8 bytes of the number
//	uuid(00112233-4455-6677-8899-aabbccddeeff)
//	versionstamp(0102030405060708090a0b0c)
//
// A tuple begins with @ because a script could never have such a word as plain text: it names a file.
package keytext

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"uuid"

	"github.com/kvd-db/kvd/internal/codec/tuples"
)

type versionstamp [tuples.VersionstampBytes]byte

// Key returns a key for a message: as a tuple, or else in quotes.
func Key(key []byte) string {
	if word, ok := AsTuple(key); ok {
		return word
	}
	return Quote(key)
}

// Brief is like Key, for input of any length. A word that it cuts short ends in dots, and does not parse.
func Brief(key []byte) string {
	const keyBytesMax, wordBytesMax = 1 << 10, 160
	word := Key(key[:min(len(key), keyBytesMax)])
	if len(word) <= wordBytesMax {
		return word
	}
	return strings.ToValidUTF8(word[:wordBytesMax], "") + "..."
}

// Packed returns bytes that are known to encode a tuple as that tuple, even if they look like text.
func Packed(key []byte) string {
	if elements, ok := unpack(key); ok {
		return string(appendTuple([]byte("@"), elements))
	}
	return Quote(key)
}

// AsTuple returns a key as a tuple, if it probably is one. Other keys are valid tuples by chance, so
// it declines text, and numbers of fixed width, whose leading zeros would be nils. After a prefix of
// text, a tuple must begin with a string or end with a versionstamp.
func AsTuple(key []byte) (word string, ok bool) {
	text := textLength(key)
	if text == len(key) || len(bytes.Trim(key[:min(len(key), 2)], "\x00")) == 0 {
		return "", false
	}
	if elements, ok := unpack(key); ok {
		return string(appendTuple([]byte("@"), elements)), true
	}
	// The code of a versionstamp is a printable character, so the text may seem to include it.
	for _, start := range []int{text, len(key) - 1 - tuples.VersionstampBytes} {
		if start <= 0 || start > text {
			continue
		}
		elements, ok := unpack(key[start:])
		if ok && (is[string](elements[0]) || is[versionstamp](elements[len(elements)-1])) {
			return string(appendTuple(append(appendQuoted(nil, key[:start]), '@'), elements)), true
		}
	}
	return "", false
}

func is[T any](element any) bool {
	_, ok := element.(T)
	return ok
}

// unpack decodes a key, unless its elements would be encoded as another key.
func unpack(key []byte) (elements []any, ok bool) {
	elements, err := tuples.Unpack[[]any, uuid.UUID, versionstamp](key)
	return elements, err == nil && bytes.Equal(tuples.Append(nil, elements...), key)
}

func appendTuple(dst []byte, elements []any) []byte {
	dst = append(dst, '(')
	for i, e := range elements {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendElement(dst, e)
	}
	return append(dst, ')')
}

func appendElement(dst []byte, element any) []byte {
	switch e := element.(type) {
	case nil:
		return append(dst, "nil"...)
	case string:
		return appendQuoted(dst, []byte(e))
	case []byte:
		if textLength(e) == len(e) {
			return appendQuoted(append(dst, 'b'), e)
		}
		return fmt.Appendf(dst, "bytes(%x)", e)
	case []any:
		return appendTuple(dst, e)
	case float32:
		if math.IsNaN(float64(e)) {
			return fmt.Appendf(dst, "nan(%08x)", math.Float32bits(e))
		}
		return fmt.Appendf(dst, "float32(%s)", formatFloat(float64(e), 32))
	case float64:
		if math.IsNaN(e) {
			return fmt.Appendf(dst, "nan(%016x)", math.Float64bits(e))
		}
		return append(dst, formatFloat(e, 64)...)
	case uuid.UUID:
		return fmt.Appendf(dst, "uuid(%s)", e)
	case versionstamp:
		return fmt.Appendf(dst, "versionstamp(%x)", e[:])
	}
	return fmt.Append(dst, element) // an integer or a bool
}

// formatFloat returns the shortest text that identifies x and does not look like an integer.
func formatFloat(x float64, bits int) string {
	s := strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(x, 'g', -1, bits), "+"))
	if !strings.ContainsAny(s, ".ei") {
		s += ".0"
	}
	return s
}
