package literal

import (
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/kvd-db/kvd/internal/codec/keytext"
)

// bareExtra holds the characters other than letters and digits that are printed without quotes. It
// excludes the comma, which separates list elements. Parse accepts many more in a bare word.
const bareExtra = "_-./:+=@%~"

// Format returns a word that parses back to b. The word is bare if b has no special characters,
// hexadecimal if b is mostly unprintable, and quoted otherwise.
func Format(b []byte) string {
	if isBare(b) {
		return string(b)
	}
	quoted := Quote(b)
	// An escape takes four characters per byte, so above this length most bytes are escaped.
	if len(quoted) > len(b)*5/2+2 {
		return "0x" + hex.EncodeToString(b)
	}
	return quoted
}

// FormatKey is like Format, but returns a key that encodes a tuple as that tuple.
func FormatKey(b []byte) string {
	if word, ok := keytext.AsTuple(b); ok {
		return word
	}
	return Format(b)
}

// Quote returns b as a quoted word, even if it needs no quotes.
func Quote(b []byte) string { return keytext.Quote(b) }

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
