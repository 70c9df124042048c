package sheet

import (
	"bufio"
	"bytes"
	"fmt"
	"io"

	"github.com/kvd-db/kvd/kv"
)

// RowBytesMax fits the longest key and value with every byte a doubled quote, plus other cells.
// ColumnsMax is the column limit of spreadsheets.
const (
	RowBytesMax = 3 * kv.ValueBytesMax
	ColumnsMax  = 1 << 14
)

// dialect describes how cells are separated.
type dialect struct {
	separator byte
	spaced    bool // a space after a separator is part of the separator
	quoting   Quoting
}

// Quoting says what a quote at the start of a cell means.
type Quoting int

// With QuotingUnknown, such a quote is refused, because either meaning could be right.
const (
	QuotingUnknown Quoting = iota
	QuotingOn              // it encloses the cell, as in RFC 4180
	QuotingOff             // it is an ordinary character
)

// row is one CSV record.
type row struct {
	line   int // line number at which the row starts
	cells  []string
	filled int  // number of non-blank cells
	width  int  // number of cells up to the last non-blank one
	quoted bool // the second cell is quoted
}

// rowReader reads RFC 4180 rows with any line ends. A quote inside an unquoted cell is an ordinary
// character.
type rowReader struct {
	in *bufio.Reader
	dialect
	lines int // number of completed lines
	began int // first line of the current row
	bytes int // bytes read of the current row
	cell  []byte
	// lenient reads QuotingUnknown as QuotingOff, so that the layout of such a file can be found.
	lenient bool
}

func refuse(line int, format string, args ...any) error {
	return kv.Errorf(kv.Invalid, "line %d: %s", line, fmt.Sprintf(format, args...))
}

// next reads a row. It returns io.EOF at the end of the input.
func (r *rowReader) next() (row, error) {
	r.began = r.lines + 1
	r.bytes = 0
	x := row{line: r.began}
	if _, err := r.in.Peek(1); err != nil {
		return x, err
	}
	for more := true; more; {
		if len(x.cells) == ColumnsMax {
			return x, refuse(x.line, "the row has more than %d cells", ColumnsMax)
		}
		quoted := (r.quoting == QuotingOn || r.quoting == QuotingUnknown && !r.lenient) && r.skip('"')
		if quoted && r.quoting == QuotingUnknown {
			return x, refuse(x.line, "cell %d begins with a quote, which may or may not be data: pass --no-quotes if it is, as in the output of "+
				"databases, cut and paste, or --quotes if quotes enclose cells, as in the files of spreadsheets", len(x.cells)+1)
		}
		if len(x.cells) == 1 {
			x.quoted = quoted
		}
		var filled bool
		var err error
		if filled, more, err = r.readCell(quoted); err != nil {
			return x, err
		}
		x.cells = append(x.cells, string(r.cell))
		if filled {
			x.filled = x.filled + 1
			x.width = len(x.cells)
		}
	}
	return x, nil
}

// readCell reads one cell into r.cell. more reports whether the row has further cells.
func (r *rowReader) readCell(quoted bool) (filled, more bool, err error) {
	r.cell = r.cell[:0]
	if !quoted {
		more, err = r.bare()
		return len(bytes.TrimSpace(r.cell)) > 0, more, err
	}
	if err := r.quoted(); err != nil {
		return false, false, err
	}
	n := len(r.cell)
	if more, err = r.bare(); err == nil && len(bytes.TrimSpace(r.cell[n:])) > 0 {
		err = refuse(r.began, `%.20q follows a closing quote: write a quote within a quoted cell twice, as "", or pass --no-quotes if quotes are data`, r.cell[n:])
	}
	r.cell = r.cell[:n]
	return n > 0, more, err
}

// bare reads unquoted text to the end of the cell.
func (r *rowReader) bare() (more bool, err error) {
	for {
		switch b, err := r.readByte(); {
		case err == io.EOF:
			return false, nil
		case err != nil:
			return false, err
		case b == '\n', b == '\r':
			r.endLine(b)
			return false, nil
		case b == r.separator:
			if r.spaced {
				r.skip(' ')
			}
			return true, nil
		default:
			r.cell = append(r.cell, b)
		}
	}
}

// quoted reads through the closing quote of a cell.
func (r *rowReader) quoted() error {
	for {
		b, err := r.readByte()
		switch {
		case err == io.EOF:
			return refuse(r.began, "a quote is not closed before the file ends: close it, or pass --no-quotes if quotes are data")
		case err != nil:
			return err
		case b == '"' && !r.skip('"'):
			return nil
		}
		r.cell = append(r.cell, b)
		if (b == '\n' || b == '\r') && r.endLine(b) {
			r.cell = append(r.cell, '\n')
		}
	}
}

// skipLines discards input, ignoring quotes, until n lines have been read in total.
func (r *rowReader) skipLines(n int) error {
	for r.lines < n {
		b, err := r.in.ReadByte()
		if err != nil {
			return err
		}
		if b == '\n' || b == '\r' {
			r.endLine(b)
		}
	}
	return nil
}

// endLine counts the line that b ends, and reports whether it also consumed the LF of a CR LF.
func (r *rowReader) endLine(b byte) bool {
	r.lines++
	return b == '\r' && r.skip('\n')
}

func (r *rowReader) readByte() (byte, error) {
	r.bytes++
	if r.bytes > RowBytesMax {
		return 0, refuse(r.began, "the row is longer than %d bytes: check for an unclosed quote", RowBytesMax)
	}
	return r.in.ReadByte()
}

// skip consumes the next byte if it is b, and reports whether it did.
func (r *rowReader) skip(b byte) bool {
	next, _ := r.in.Peek(1) // the next read repeats any error
	if len(next) == 0 || next[0] != b {
		return false
	}
	_, _ = r.in.Discard(1)
	return true
}
