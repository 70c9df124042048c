package sheet

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// selectWholeRow completes a layout in which the value is the whole row. first is the first row of
// the table. A column without a name is named by its number.
func (l *layout) selectWholeRow(first row) error {
	if l.key < 0 {
		return refuse(first.line, "no column is named key (%s): select the column of the keys with --key-column", first)
	}
	l.width = max(l.width, l.key+1)
	l.wholeRow = true
	l.value = l.width - 1
	if l.header.line == 0 {
		return nil
	}
	for i, cell := range l.header.cells[:l.width] {
		name := cmp.Or(strings.TrimSpace(cell), strconv.Itoa(i+1))
		if slices.Contains(l.fields, name) {
			return refuse(first.line, "two columns are named %q, but the fields of a JSON object must differ: rename one", name)
		}
		l.fields = append(l.fields, name)
	}
	return nil
}

// rowAsJSON encodes the row read last. Cells stay strings, so that 007 does not become 7.
func (t *Table) rowAsJSON() ([]byte, error) {
	var members [][]byte
	for i := range t.width {
		cell, err := t.data(i)
		switch {
		case err != nil:
			return nil, err
		case t.fields == nil:
			members = append(members, asJSON(cell))
		case columnName(t.fields[i]) != EscapedColumn:
			members = append(members, slices.Concat(asJSON([]byte(t.fields[i])), []byte(":"), asJSON(cell)))
		}
	}
	brackets := []byte("{}")
	if t.fields == nil {
		brackets = []byte("[]")
	}
	return slices.Concat(brackets[:1], bytes.Join(members, []byte(",")), brackets[1:]), nil
}

// asJSON encodes text as a string, and other data as {"b64": ...}.
func asJSON(data []byte) []byte {
	var value any = string(data)
	if !utf8.Valid(data) {
		value = map[string][]byte{"b64": data}
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(value) // cannot fail for these types
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}
