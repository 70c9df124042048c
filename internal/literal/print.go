package literal

import (
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"
)

// bareExtra holds the characters other than letters and digits that are printed without quotes. It
// excludes the comma, which separates list elements. Parse accepts many more in a bare word.
const bareExtra = "_-./:+=@%~"

// Format returns a word that parses back to b. The word is bare if b has no special characters,
// hexadecimal if b is mostly unprintable, and quoted otherwise.
func Format(b []byte) string { return string(Append(nil, b)) }

// Append appends Format(b) to dst.
func Append(dst, b []byte) []byte {
	if isBare(b) {
		return append(dst, b...)
	}
	// An escape takes four characters per byte, so above this length most bytes are escaped.
	if quotedBytes(b) > len(b)*5/2+2 {
		return hex.AppendEncode(append(dst, "0x"...), b)
	}
	return appendQuoted(dst, b)
}

// Quote returns b as a quoted word, even if it needs no quotes.
func Quote(b []byte) string { return string(appendQuoted(nil, b)) }

func isBare(b []byte) bool {
	if len(b) == 0 || hasSpecialStart(string(b)) {
		return false
	}
	for rest := b; len(rest) > 0; {
		r, n := utf8.DecodeRune(rest)
		if r == utf8.RuneError && n == 1 {
			return false
		}
		if !unicode.IsLetter(r) && !unicode.IsDigit(r) && !(r < utf8.RuneSelf && strings.ContainsRune(bareExtra, r)) {
			return false
		}
		rest = rest[n:]
	}
	return true
}

// hasSpecialStart reports whether the start of w has a special meaning to Parse, Split or the flag
// parser.
func hasSpecialStart(w string) bool {
	switch w[0] {
	case '"', '@', '-', '#':
		return true
	}
	return strings.HasPrefix(w, "0x") || strings.HasPrefix(w, "b64:")
}

func appendQuoted(dst, b []byte) []byte {
	dst = append(dst, '"')
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		dst = appendEscaped(dst, r, b[:n])
		b = b[n:]
	}
	return append(dst, '"')
}

// appendEscaped appends the character r, whose bytes are raw, in its quoted form.
func appendEscaped(dst []byte, r rune, raw []byte) []byte {
	switch r {
	case '\n':
		return append(dst, `\n`...)
	case '\r':
		return append(dst, `\r`...)
	case '\t':
		return append(dst, `\t`...)
	case '"':
		return append(dst, `\"`...)
	case '\\':
		return append(dst, `\\`...)
	}
	if isPlain(r, len(raw)) {
		return append(dst, raw...)
	}
	for _, c := range raw {
		dst = append(dst, '\\', 'x')
		dst = hex.AppendEncode(dst, []byte{c})
	}
	return dst
}

// isPlain reports whether a character of n bytes can be printed unescaped. A one-byte RuneError is
// invalid UTF-8.
func isPlain(r rune, n int) bool {
	return unicode.IsPrint(r) && (r != utf8.RuneError || n != 1)
}

// quotedBytes returns the number of bytes that appendQuoted would append.
func quotedBytes(b []byte) int {
	total := 2
	var scratch [4 * utf8.UTFMax]byte
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		total += len(appendEscaped(scratch[:0], r, b[:n]))
		b = b[n:]
	}
	return total
}
