package output

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// Harmless writes out what a terminal would obey, but for line feeds and tabs: a character as \u009b, which means the same
// in JSON, and a byte that is none as \x9b. It returns b itself if there is no such thing.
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
