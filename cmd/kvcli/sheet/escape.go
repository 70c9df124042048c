package sheet

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// EscapedColumn names the cells of a row that are not the bytes themselves, as in "key:base64 value:apostrophe".
const EscapedColumn = "kvd_escaped"

// The escapes.
const (
	apostrophe = "apostrophe"
	inBase64   = "base64"

	base64Prefix = "b64:"
)

var negativeNumber = regexp.MustCompile(`^-[0-9]+(\.[0-9]+)?$`)

// Escape makes a cell of bytes. how is the word for EscapedColumn; "" if the cell is the bytes.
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

// isText reports whether spreadsheets keep all of it, and terminals obey nothing of it.
func isText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(strings.ReplaceAll(s, "\r\n", ""), func(r rune) bool {
		return unicode.IsControl(r) && r != '\n' && r != '\t'
	})
}

// unescape undoes what escaped, a cell of EscapedColumn, says of a column.
func unescape(column, cell, escaped string) ([]byte, error) {
	for word := range strings.FieldsSeq(escaped) {
		switch how, ok := strings.CutPrefix(word, column+":"); {
		case !ok:
		case how == apostrophe:
			return []byte(strings.TrimPrefix(cell, "'")), nil // some spreadsheets have taken it away
		case how == inBase64:
			digits, marked := strings.CutPrefix(cell, base64Prefix)
			if b, err := base64.StdEncoding.DecodeString(digits); err == nil && marked {
				return b, nil
			}
			fallthrough
		default:
			return nil, fmt.Errorf("%s says %q, which does not fit the cell %.40q: take that word out if the cell is meant as it is", EscapedColumn, word, cell)
		}
	}
	return []byte(cell), nil
}
