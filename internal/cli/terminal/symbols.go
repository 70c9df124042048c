package terminal

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// liner holds a line as runes and takes control characters for commands. In the editor and in the
// history, each byte that it would change is therefore represented by a symbol.
const (
	controlSymbols = '␀'      // Unicode's pictures of the 32 control characters
	byteSymbols    = 0x10fe00 // 256 private-use characters, for any other byte
	// pasteSymbol marks the place at which a paste is to be inserted.
	pasteSymbol = "\U0010fdff"
)

// byteOf returns the byte that r represents, if r is a symbol.
func byteOf(r rune) (b byte, ok bool) {
	return byte(r), r&^0x1f == controlSymbols || r&^0xff == byteSymbols
}

// toSymbols makes text safe to edit. Symbols in text are encoded too, so fromSymbols restores any
// text exactly.
func toSymbols(text string) string {
	var out strings.Builder
	for text != "" {
		r, n := utf8.DecodeRuneInString(text)
		switch _, symbol := byteOf(r); {
		case r < ' ':
			out.WriteRune(controlSymbols + r)
		case symbol || text[:n] == pasteSymbol || unicode.IsControl(r) || r == utf8.RuneError && n == 1:
			for i := range n {
				out.WriteRune(byteSymbols + rune(text[i]))
			}
		default:
			out.WriteRune(r)
		}
		text = text[n:]
	}
	return out.String()
}

// fromSymbols is the inverse of toSymbols.
func fromSymbols(text string) string {
	var out strings.Builder
	for _, r := range text {
		if b, ok := byteOf(r); ok {
			out.WriteByte(b)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}
