package output

import (
	"bufio"
	"encoding/csv"
	"io"
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/kvd-db/kvd/kv"
)

// Format is an output format.
type Format string

// These are the output formats.
const (
	Table     Format = "table"
	JSON      Format = "json"
	JSONLines Format = "jsonl"
	CSV       Format = "csv"
	Raw       Format = "raw"
	Sheet     Format = "sheet"

	rawShown   Format = "raw on a terminal"
	tableShown Format = "table on a terminal"
)

// OnTerminal returns the format to use instead of f when the output is a terminal.
func (f Format) OnTerminal() Format {
	switch f {
	case Raw:
		return rawShown
	case Table:
		return tableShown
	}
	return f
}

// Formats returns the names of all formats.
func Formats() []string {
	return []string{string(Table), string(JSON), string(JSONLines), string(CSV), string(Sheet), string(Raw)}
}

// ParseFormat returns the format with the given name.
func ParseFormat(s string) (Format, error) {
	for _, f := range Formats() {
		if s == f {
			return Format(s), nil
		}
	}
	return "", kv.Errorf(kv.Invalid, "unknown output format %q: use one of %s", s, strings.Join(Formats(), " "))
}

// tableValueMax is the maximum length in bytes of a value in a table.
const tableValueMax = 1024

// One prints a single record.
func One(w io.Writer, f Format, r Record) error {
	switch f {
	case Table:
		return oneTable(w, r.flat())
	case tableShown:
		return oneTable(w, r.flat().withUnits())
	case JSON:
		return writeJSON(w, r, true)
	case JSONLines:
		return writeJSON(w, r, false)
	}
	l := NewList(w, f)
	if err := l.Row(r); err != nil {
		return err
	}
	return l.Close()
}

func writeJSON(w io.Writer, r Record, indent bool) error {
	b, err := r.MarshalJSON()
	if err != nil {
		return err
	}
	if indent {
		b = indented(b)
	}
	_, err = w.Write(append(Harmless(b), '\n'))
	return err
}

func oneTable(w io.Writer, r Record) error {
	width := 0
	for _, f := range r {
		width = max(width, runewidth.StringWidth(f.Name))
	}
	var b strings.Builder
	for _, f := range r {
		b.WriteString(runewidth.FillRight(f.Name, width+2))
		b.WriteString(cell(f.Value))
		b.WriteByte('\n')
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// cell formats a value for a table. It truncates a long value so that the result does not parse and
// cannot be mistaken for the whole value. A key stays whole, so that it can be typed.
func cell(value any) string {
	var s string
	b, isValue := value.(Bytes)
	document := isValue && IsJSON(b)
	if document {
		s = jsonLine(b)
	} else {
		s = text(value, false)
	}
	if _, isKey := value.(Key); isKey || len(s) <= tableValueMax {
		return s
	}
	cut := tableValueMax
	for cut > 0 && s[cut]&0xc0 == 0x80 { // do not split a character
		cut--
	}
	if isValue && !document && s[0] != '"' {
		return `"` + s[:cut] + `"... (truncated; -o jsonl shows all)`
	}
	return s[:cut] + "... (truncated; -o jsonl shows all)"
}

// List prints a stream of records that have the same fields.
type List struct {
	w      *bufio.Writer
	format Format
	csv    *csv.Writer
	rows   int
	table  *table
	like   Record

	rowsMax, omitted int
}

// NewList starts a list. An empty list prints nothing, or an empty array in JSON.
func NewList(w io.Writer, f Format) *List {
	l := &List{w: bufio.NewWriter(w), format: f}
	switch f {
	case CSV:
		l.csv = csv.NewWriter(l.w)
	case Table, tableShown:
		l.table = &table{w: l.w}
	}
	return l
}

// Like declares the fields of the rows, so that a sheet has a header even if it has no rows.
func (l *List) Like(r Record) *List {
	l.like = r
	return l
}

// AtMost makes the list leave out the rows after the first n, unless n is 0.
func (l *List) AtMost(n int) *List {
	l.rowsMax = n
	return l
}

// Rows returns the number of rows so far, including those that were left out.
func (l *List) Rows() int { return l.rows + l.omitted }

// Omitted returns the number of rows that were left out.
func (l *List) Omitted() int { return l.omitted }

// Row prints one record. All rows must have the same fields.
func (l *List) Row(r Record) error {
	if l.rowsMax > 0 && l.rows == l.rowsMax {
		l.omitted++
		return nil
	}
	l.rows++
	switch l.format {
	case JSON:
		return l.jsonRow(r)
	case JSONLines:
		return writeJSON(l.w, r, false)
	case CSV:
		return l.csvRow(r.flat())
	case Sheet:
		return l.sheetRow(r.flat())
	case Raw, rawShown:
		return l.rawRow(r.flat())
	case tableShown:
		return l.table.row(r.flat().withUnits())
	}
	return l.table.row(r.flat())
}

func (l *List) jsonRow(r Record) error {
	before := ",\n  "
	if l.rows == 1 {
		before = "[\n  "
	}
	b, err := r.MarshalJSON()
	if err != nil {
		return err
	}
	_, _ = l.w.WriteString(before) // a bufio.Writer's error is sticky
	_, err = l.w.Write(Harmless(b))
	return err
}

func (l *List) csvRow(r Record) error {
	names, values := make([]string, len(r)), make([]string, len(r))
	for i, f := range r {
		names[i], _ = f.plain()
		values[i] = text(f.Value, true)
	}
	if l.rows == 1 {
		if err := l.csv.Write(names); err != nil {
			return err
		}
	}
	return l.csv.Write(values)
}

func (l *List) rawRow(r Record) error {
	for i, f := range r {
		if i > 0 {
			_ = l.w.WriteByte('\t')
		}
		if b, ok := forScripts(f.Value).(Bytes); ok {
			if l.format == rawShown {
				b = Harmless(b)
			}
			_, _ = l.w.Write(b)
		} else {
			_, _ = l.w.WriteString(text(f.Value, true))
		}
	}
	return l.w.WriteByte('\n')
}

// Flush writes any buffered output.
func (l *List) Flush() error {
	if l.table != nil {
		l.table.flush()
	}
	if l.csv != nil {
		l.csv.Flush()
	}
	return l.w.Flush()
}

// Close ends the list and flushes it.
func (l *List) Close() error {
	if l.format == JSON {
		end := "\n]\n"
		if l.rows == 0 {
			end = "[]\n"
		}
		_, _ = l.w.WriteString(end)
	}
	if l.format == Sheet && l.rows == 0 && l.like != nil {
		_ = l.sheetHeader(l.like.flat())
	}
	return l.Flush()
}
