package sheet

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// EscapedColumn is the column that lists a row's escaped cells, as in "key:base64
// value:apostrophe".
const EscapedColumn = "kvd_escaped"

// These are the ways to escape a cell: a leading apostrophe, or base64.
const (
	apostrophe = "apostrophe"
	inBase64   = "base64"

	base64Prefix = "b64:"
)

var negativeNumber = regexp.MustCompile(`^-[0-9]+(\.[0-9]+)?$`)

// Escape returns the cell for data. how is the marker to put in EscapedColumn, or "" if data needed
// no escaping.
func Escape(column, data string) (cell, how string) {
	if !isText(data) {
		return base64Prefix + base64.StdEncoding.EncodeToString([]byte(data)), column + ":" + inBase64
	}
	first, _ := utf8.DecodeRuneInString(strings.TrimLeft(data, " "))
	if strings.ContainsRune("=+-@\t\r\n＝＋－＠", first) && !negativeNumber.MatchString(data) {
		return "'" + data, column + ":" + apostrophe
	}
	return data, ""
}

// isText reports whether spreadsheets preserve s and terminals interpret none of its characters.
func isText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(strings.ReplaceAll(s, "\r\n", ""), func(r rune) bool {
		return unicode.IsControl(r) && r != '\n' && r != '\t'
	})
}

// unescape restores the bytes of a cell in the named column. escaped is the row's cell in
// EscapedColumn.
func unescape(column, cell, escaped string) ([]byte, error) {
	for word := range strings.FieldsSeq(escaped) {
		switch how, ok := strings.CutPrefix(word, column+":"); {
		case !ok:
		case how == apostrophe:
			return []byte(strings.TrimPrefix(cell, "'")), nil // some spreadsheets remove the apostrophe
		case how == inBase64:
			digits, marked := strings.CutPrefix(cell, base64Prefix)
			if b, err := base64.StdEncoding.DecodeString(digits); err == nil && marked {
				return b, nil
			}
			fallthrough
		default:
			return nil, fmt.Errorf("%s contains %q, which does not match the cell %.40q: remove that marker to import the cell unchanged", EscapedColumn, word, cell)
		}
	}
	return []byte(cell), nil
}
