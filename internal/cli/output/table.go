package output

import (
	"bufio"
	"bytes"
	"encoding/json"
	"strings"

	"github.com/mattn/go-runewidth"
)

// tableAhead is the number of rows that are buffered to determine the column widths. Later rows are
// printed immediately, even if they are wider.
const tableAhead = 256

// columnWidthMax keeps one long value from pushing later columns off the screen.
const columnWidthMax = 48

// table lays out rows in columns.
type table struct {
	w       *bufio.Writer
	waiting [][]string
	widths  []int // set once the first rows are printed
}

func (t *table) row(r Record) error {
	if t.widths == nil && len(t.waiting) == 0 {
		names := make([]string, len(r))
		for i, f := range r {
			names[i] = strings.ToUpper(strings.ReplaceAll(f.Name, "_", " "))
		}
		t.waiting = append(t.waiting, names)
	}
	cells := make([]string, len(r))
	for i, f := range r {
		cells[i] = cell(f.Value)
	}
	t.waiting = append(t.waiting, cells)
	if t.widths != nil || len(t.waiting) > tableAhead {
		return t.flush()
	}
	return nil
}

// flush prints the buffered rows.
func (t *table) flush() error {
	if t.widths == nil && len(t.waiting) > 0 {
		t.widths = widthsOf(t.waiting)
	}
	for _, cells := range t.waiting {
		for i, c := range cells {
			if i < len(cells)-1 {
				c = runewidth.FillRight(c, t.widths[i]+2)
				if !strings.HasSuffix(c, " ") {
					c += "  "
				}
			}
			_, _ = t.w.WriteString(c)
		}
		_ = t.w.WriteByte('\n')
	}
	t.waiting = t.waiting[:0]
	return t.w.Flush()
}

func widthsOf(rows [][]string) []int {
	widths := []int{}
	for _, cells := range rows {
		for i, c := range cells {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], min(columnWidthMax, runewidth.StringWidth(c)))
		}
	}
	return widths
}

// indented returns the JSON text b with indentation.
func indented(b []byte) []byte {
	var out bytes.Buffer
	if json.Indent(&out, b, "", "  ") != nil {
		return b
	}
	return out.Bytes()
}
