package transfer

import (
	"bytes"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// checkText refuses JSON in which an escape is no character: the decoder would put another in its place, without a word.
func checkText(line []byte) error {
	if at := loneSurrogate(line); at >= 0 {
		return fmt.Errorf(`the escape %s at offset %d of the line is half of a pair, and no character: write bytes that are no text as {"b64": "..."}`, line[at:at+escapeBytes], at)
	}
	return nil
}

const escapeBytes = len(`\u0000`)

// loneSurrogate is where the first escape of a line is that stands for half of a character; -1: nowhere.
func loneSurrogate(line []byte) int {
	for at := 0; ; {
		next := bytes.IndexByte(line[at:], '\\')
		if next < 0 {
			return -1
		}
		at += next
		switch r := escaped(line[at:]); {
		case r < 0:
			at = min(at+2, len(line)) // another escape
		case !utf16.IsSurrogate(r):
			at += escapeBytes
		case utf16.DecodeRune(r, escaped(line[at+escapeBytes:])) == utf8.RuneError:
			return at
		default:
			at += 2 * escapeBytes
		}
	}
}

// escaped is the unit of UTF-16 that an escape at the beginning of b stands for; -1: there is none.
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
