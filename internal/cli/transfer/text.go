package transfer

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// checkText rejects JSON with an unpaired surrogate escape, which the decoder would silently
// replace with another character.
func checkText(line []byte) error {
	if at := loneSurrogate(line); at >= 0 {
		return fmt.Errorf(`the escape %s at offset %d of the line is half of a surrogate pair, not a character: write binary data as {"b64": "..."}`, line[at:at+escapeBytes], at)
	}
	return nil
}

const escapeBytes = len(`\u0000`)

// loneSurrogate returns the offset of the first unpaired surrogate escape in line, or -1.
func loneSurrogate(line []byte) int {
	for at := 0; ; {
		next := bytes.IndexByte(line[at:], '\\')
		if next < 0 {
			return -1
		}
		at += next
		switch r := escaped(line[at:]); {
		case r < 0:
			at = min(at+2, len(line)) // not a \u escape
		case !utf16.IsSurrogate(r):
			at += escapeBytes
		case utf16.DecodeRune(r, escaped(line[at+escapeBytes:])) == utf8.RuneError:
			return at
		default:
			at += 2 * escapeBytes
		}
	}
}

// escaped returns the UTF-16 code unit of the \u escape at the start of b, or -1 if there is none.
func escaped(b []byte) rune {
	if len(b) < escapeBytes || b[0] != '\\' || b[1] != 'u' {
		return -1
	}
	n, err := strconv.ParseUint(string(b[2:escapeBytes]), 16, 16)
	if err != nil {
		return -1
	}
	return rune(n)
}
