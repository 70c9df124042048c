package output

import (
	"strings"

	"github.com/kvd-db/kvd/internal/cli/sheet"
)

// sheetHeader writes the header row after a byte order mark, which Excel needs to recognize UTF-8.
func (l *List) sheetHeader(r Record) error {
	_, _ = l.w.WriteString("\ufeff") // a bufio.Writer's error is sticky
	names := make([]string, len(r), len(r)+1)
	for i, f := range r {
		names[i], _ = f.plain()
	}
	return l.sheetLine(append(names, sheet.EscapedColumn))
}

func (l *List) sheetRow(r Record) error {
	if l.rows == 1 {
		if err := l.sheetHeader(r); err != nil {
			return err
		}
	}
	cells := make([]string, len(r), len(r)+1)
	var escaped []string
	for i, f := range r {
		data, ok := forScripts(f.Value).(Bytes)
		if !ok {
			data = Bytes(text(f.Value, true))
		}
		name, _ := f.plain()
		var how string
		cells[i], how = sheet.Escape(name, string(data))
		if how != "" {
			escaped = append(escaped, how)
		}
	}
	return l.sheetLine(append(cells, strings.Join(escaped, " ")))
}

// sheetLine writes one row. Unlike package csv, it also quotes cells that contain semicolons or
// tabs, because a spreadsheet that splits on them could find a formula there.
func (l *List) sheetLine(cells []string) error {
	for i, cell := range cells {
		if strings.ContainsAny(cell, ",;\t\"\r\n") || cell != strings.TrimSpace(cell) {
			cells[i] = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
	}
	_, err := l.w.WriteString(strings.Join(cells, ",") + "\r\n")
	return err
}
