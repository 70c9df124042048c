package sheet

import (
	"bufio"
	"bytes"
	"io"
	"slices"
	"strconv"
	"strings"
)

// sampleRowsMax is the number of rows inspected to detect the layout.
const sampleRowsMax = 100

// sample holds the first non-empty rows of a file, parsed with one dialect.
type sample struct {
	dialect
	rows []row
	err  error // the error that ended parsing early
}

// head is the beginning of a file.
type head struct {
	text  []byte
	lines int  // number of lines of the file that precede the field text
	whole bool // the field text extends to the end of the file
}

// sample parses the head with the given separator. It treats a following space as part of the
// separator if every unquoted cell in the second column begins with a space.
func (h head) sample(separator byte, q Quoting) sample {
	plain, spaced := h.read(dialect{separator: separator, quoting: q}), h.read(dialect{
		separator: separator, spaced: true, quoting: q,
	})
	found := false
	for _, r := range plain.rows {
		if r.width < 2 || r.quoted || r.cells[1] == "" ||
			!slices.ContainsFunc(spaced.rows, func(s row) bool { return s.line == r.line }) {
			continue
		}
		if !strings.HasPrefix(r.cells[1], " ") {
			return plain
		}
		found = true
	}
	if found && separator != '\t' {
		return spaced
	}
	return plain
}

func (h head) read(d dialect) sample {
	s := sample{dialect: d}
	r := rowReader{in: bufio.NewReader(bytes.NewReader(h.text)), dialect: d, lines: h.lines, lenient: true}
	for len(s.rows) < sampleRowsMax {
		x, err := r.next()
		if _, end := r.in.Peek(1); !h.whole && end != nil { // the row may be truncated; use it only if it is the first
			if len(s.rows) == 0 && len(x.cells) > 0 {
				s.rows = append(s.rows, cutOff(x, err != nil))
			}
			break
		}
		if err != nil {
			if err != io.EOF {
				s.err = err
			}
			break
		}
		if x.filled > 0 {
			s.rows = append(s.rows, x)
		}
	}
	return s
}

// cutOff returns a truncated row, adding a placeholder cell if it ends inside quotes.
func cutOff(x row, inQuotes bool) row {
	if inQuotes {
		x.cells = append(x.cells, "...")
		x.filled = x.filled + 1
		x.width = len(x.cells)
	}
	return x
}

// first returns the index of the first row with several filled cells, or 0 if there is none.
func (s sample) first() int {
	return max(0, slices.IndexFunc(s.rows, func(r row) bool { return r.filled > 1 }))
}

// split returns the number of rows that have more than one cell.
func (s sample) split() (n int) {
	for _, r := range s.rows {
		if len(r.cells) > 1 {
			n++
		}
	}
	return n
}

// even reports whether all rows of the table have the same number of cells, and more than one.
func (s sample) even() bool {
	table := s.rows[s.first():]
	return s.err == nil && s.split() > 0 &&
		!slices.ContainsFunc(table, func(r row) bool { return len(r.cells) != len(table[0].cells) })
}

// headings lists words that are more likely to be column names than data.
var headings = strings.Fields("key keys value values val id name code sku path email setting parameter property schlüssel wert clé valeur clave valor")

// looksLikeHeader reports whether the first row contains a common heading, or a word above a column
// of numbers.
func (s sample) looksLikeHeader() bool {
	first, others := s.rows[0], s.rows[1:]
	if slices.ContainsFunc(first.cells, isNumber) {
		return false
	}
	for i, cell := range first.cells {
		numbers := len(others) > 1 &&
			!slices.ContainsFunc(others, func(r row) bool { return i >= len(r.cells) || !isNumber(r.cells[i]) })
		if slices.Contains(headings, columnName(cell)) || numbers && cell != "" {
			return true
		}
	}
	return false
}

func isNumber(cell string) bool {
	_, err := strconv.ParseFloat(strings.Replace(strings.TrimSpace(cell), ",", ".", 1), 64)
	return err == nil
}

// columnName normalizes a column name for comparison.
func columnName(cell string) string { return strings.ToLower(strings.TrimSpace(cell)) }

// column returns the index of the cell that matches name, or -1.
func (r row) column(name string) int {
	return slices.IndexFunc(r.cells, func(cell string) bool { return columnName(cell) == columnName(name) })
}
