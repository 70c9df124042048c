package output

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Harmless escapes the characters that a terminal would interpret, except line feeds and tabs. A
// control character becomes an escape such as \u009b, which is equivalent in JSON, and an invalid
// UTF-8 byte becomes an escape such as \x9b. It returns b itself if nothing needs escaping.
func Harmless(b []byte) []byte {
	var out []byte
	done := 0
	for i := 0; i < len(b); {
		if c := b[i]; c >= ' ' && c < 0x7f || c == '\n' || c == '\t' {
			i++
			continue
		}
		r, n := utf8.DecodeRune(b[i:])
		switch {
		case r == utf8.RuneError && n == 1:
			out, done = fmt.Appendf(append(out, b[done:i]...), `\x%02x`, b[i]), i+n
		case unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r):
			out, done = fmt.Appendf(append(out, b[done:i]...), `\u%04x`, r), i+n
		}
		i += n
	}
	if out == nil {
		return b
	}
	return append(out, b[done:]...)
}
