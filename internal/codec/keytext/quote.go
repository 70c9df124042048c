package keytext

import (
	"encoding/hex"
	"unicode"
	"unicode/utf8"
)

// Quote returns b between double quotes, with only printable characters.
func Quote(b []byte) string { return string(appendQuoted(nil, b)) }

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

// textLength returns the length of the printable text, including tabs and line ends, that b begins with.
func textLength(b []byte) int {
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if !isPlain(r, n) && r != '\t' && r != '\n' && r != '\r' {
			return i
		}
		i += n
	}
	return len(b)
}
