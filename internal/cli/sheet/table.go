package sheet

import (
	"bufio"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Table reads keys and values from a CSV file.
type Table struct {
	rows rowReader
	layout
	row row // the row read last
}

// Pair is the key and value of one row.
type Pair struct {
	Line       int
	Key, Value []byte
	Header     bool // the row repeats the header, as in concatenated files
}

// separatorLine matches the "sep=" line that declares the separator to Excel.
var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([[:punct:]\t])"?[\r\n]`)

// Open detects the layout of UTF-8 text from the part that fits in the reader's buffer.
func Open(in *bufio.Reader, o Options) (*Table, error) {
	t := &Table{rows: rowReader{in: in}}
	first, _ := in.Peek(len(`"sep=;"`) + 1) // the next read repeats any error
	if m := separatorLine.FindSubmatch(first); m != nil {
		o.SkipLines = max(o.SkipLines, 1)
		if o.Separator == 0 {
			o.Separator = m[1][0]
		}
	}
	if err := t.rows.skipLines(o.SkipLines); err != nil && err != io.EOF {
		return nil, err
	}
	text, err := in.Peek(in.Size())
	if err != nil && err != io.EOF {
		return nil, err
	}
	if t.layout, err = o.find(head{text: text, lines: t.rows.lines, whole: err == io.EOF}); err != nil {
		return nil, err
	}
	t.rows.dialect = t.dialect
	if t.spaced {
		t.notes = append(t.notes, "a space follows each separator: it is not treated as part of the cells")
	}
	return t, nil
}

// Notes returns one message for each assumption made about the file.
func (t *Table) Notes() []string { return t.notes }

// Columns returns the cells of the header, or nil if there is none.
func (t *Table) Columns() []string { return t.header.cells }

// Next reads the next non-empty row. It returns io.EOF at the end of the input.
func (t *Table) Next() (p Pair, err error) {
	t.row = (row{})
	for t.row.filled == 0 || t.row.line <= t.header.line {
		if t.row, err = t.rows.next(); err != nil {
			return p, err
		}
	}
	r := t.row
	p.Line = r.line
	switch {
	case r.width > t.width:
		return p, refuse(r.line, "the row has %d cells (%s), but the table has %d columns: a cell that contains %q must be quoted", r.width, r, t.width, t.separator)
	case len(r.cells) <= max(t.key, t.value) && t.header.line != 0:
		return p, refuse(r.line, "the row (%s) has no column %d, as it has fewer cells than the header: pad it with %q for each empty cell, or quote a cell that has a line break",
			r, max(t.key, t.value)+1, t.separator)
	case len(r.cells) <= max(t.key, t.value):
		return p, refuse(r.line, "the row (%s) has no column %d: pad a short row with %q, quote a cell that has a line break, or skip a title with --skip-lines",
			r, max(t.key, t.value)+1, t.separator)
	}
	p.Header = slices.EqualFunc(r.cells, t.header.cells, func(a, b string) bool {
		return strings.TrimPrefix(a, "\ufeff") == b
	})
	if p.Key, err = t.data(t.key); err == nil && t.wholeRow {
		p.Value, err = t.rowAsJSON()
	} else if err == nil {
		p.Value, err = t.data(t.value)
	}
	if err != nil {
		return p, refuse(r.line, "%v", err)
	}
	return p, nil
}

func (t *Table) data(column int) ([]byte, error) {
	if column >= len(t.header.cells) {
		return []byte(t.row.cells[column]), nil
	}
	return unescape(columnName(t.header.cells[column]), t.row.cells[column], t.Cell(EscapedColumn))
}

// Cell returns the named column's cell in the row read last, or "" if there is no such column.
func (t *Table) Cell(name string) string {
	return t.CellAt(t.header.column(name))
}

// CellAt is like Cell for the column with an index.
func (t *Table) CellAt(column int) string {
	if column >= 0 && column < len(t.row.cells) {
		return t.row.cells[column]
	}
	return ""
}

// Stores reports whether the column with an index is part of the key or the value.
func (t *Table) Stores(column int) bool { return t.wholeRow || column == t.key || column == t.value }
