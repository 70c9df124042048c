package transfer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/cli/sheet"
	"github.com/kvd-db/kvd/internal/literal"
)

// These are the notations that CSV cells can use.
const (
	CellsText  = "text"  // the literal bytes
	CellsWords = "words" // words of package literal, as printed by -o csv
)

// CSVOptions configures how CSV is read.
type CSVOptions struct {
	sheet.Options
	// Cells is CellsText or CellsWords. If empty, cells are read as text, but those that look like
	// kvcli's quoted or hexadecimal notation are rejected.
	Cells   string
	Ignored Ignored
	// Note, if set, is called with each assumption made about the file's layout.
	Note func(note string)
}

// CSV returns the rows of a table as items.
func CSV(in *bufio.Reader, prefix []byte, o CSVOptions) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		t, err := sheet.Open(in, o.Options)
		if err != nil {
			yield(Item{}, err)
			return
		}
		if o.Note != nil {
			for _, note := range t.Notes() {
				o.Note(note)
			}
		}
		roles := o.roles(t)
		for {
			p, err := t.Next()
			if err == io.EOF {
				return
			}
			var item Item
			for i := 0; i < len(roles) && err == nil && !p.Header; i++ {
				err = o.Ignored.check(t.Columns()[i], roles[i], t.CellAt(i))
			}
			if err == nil {
				item, err = o.item(t, p, prefix)
			}
			if !yield(item, inLine(p.Line, err)) || err != nil {
				return
			}
		}
	}
}

// roles returns the role of each column that is neither stored nor applied.
func (o *CSVOptions) roles(t *sheet.Table) []role {
	roles := make([]role, len(t.Columns()))
	for i, name := range t.Columns() {
		if !t.Stores(i) && !strings.EqualFold(strings.TrimSpace(name), expiresField) {
			roles[i] = roleOf(name)
		}
	}
	return roles
}

func (o *CSVOptions) item(t *sheet.Table, p sheet.Pair, prefix []byte) (_ Item, err error) {
	switch {
	case p.Header:
		return Item{Key: p.Key, Skip: fmt.Sprintf("line %d repeats the header", p.Line)}, nil
	case len(p.Key) == 0:
		// Skip the row even if prefix would make its key non-empty.
		return Item{Key: p.Key, Skip: fmt.Sprintf("line %d has no key", p.Line)}, nil
	case o.WholeRow:
	case o.Cells == CellsWords:
		if p.Key, err = literal.Parse(string(p.Key)); err == nil {
			p.Value, err = literal.Parse(string(p.Value))
		}
		if err != nil {
			return Item{}, errors.New("a cell is not in kvcli's word notation (plain, quoted or 0x hex): omit --cells words")
		}
	case o.Cells == "" && slices.Equal(t.Columns(), []string{"key", "value", "version"}) &&
		(isEncoded(p.Key) || isEncoded(p.Value)):
		return Item{}, errors.New("this looks like the output of scan -o csv, in which quotes and 0x are not part of the data: pass --cells words if it is, or --cells text if not")
	}
	var expires time.Time
	if cell := t.Cell(expiresField); cell != "" && o.Ignored.keepsExpiry() {
		if expires, err = time.Parse(time.RFC3339Nano, cell); err != nil {
			return Item{}, errNoTime(strconv.Quote(cell))
		}
	}
	item := pairItem(prefix, p.Key, p.Value, expires)
	item.Timed = o.Ignored.keepsExpiry()
	return item, nil
}

// isEncoded reports whether a cell is the quoted or hexadecimal form that kvcli would print for
// other bytes.
func isEncoded(cell []byte) bool {
	b, err := literal.Parse(string(cell))
	return err == nil && len(b) != len(cell) && literal.Format(b) == string(cell)
}
