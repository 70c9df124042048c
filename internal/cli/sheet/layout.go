package sheet

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Options overrides layout detection. The zero value detects everything that is unambiguous.
type Options struct {
	Separator byte // 0 detects comma, semicolon or tab
	// Quoting is on by default with commas and semicolons. With other separators, the file must show it.
	Quoting Quoting
	// Key and Value select columns by name or by number, starting at 1. By default, the columns
	// named key and value are used, or the only two columns.
	Key, Value       string
	Header, NoHeader bool // whether the first row does or does not name the columns
	SkipLines        int
	// WholeRow makes the value a JSON object with all cells of the row, named by the header. With
	// NoHeader, it is an array.
	WholeRow bool
}

// layout describes where a file's keys and values are.
type layout struct {
	dialect
	header     row // header.line is 0 if there is no header
	key, value int
	width      int // cells beyond this width must be empty
	notes      []string
	wholeRow   bool     // value is the last column, and the whole row is stored
	fields     []string // the JSON names of the columns if wholeRow is set and there is a header
}

// names returns the column names that identify the header row.
func (o Options) names() (all []string) {
	columns := []string{cmp.Or(o.Key, "key"), cmp.Or(o.Value, "value")}
	if o.WholeRow {
		columns = columns[:1]
	}
	for _, c := range columns {
		if _, err := strconv.Atoi(c); err != nil {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return []string{"key", "value"}
	}
	return all
}

// find detects the layout from the beginning of a file.
func (o Options) find(h head) (layout, error) {
	separators := []byte{'\t', ',', ';'}
	if o.Separator != 0 {
		separators = []byte{o.Separator}
	}
	var samples []sample
	for _, b := range separators {
		samples = append(samples, o.sample(h, b))
	}
	if s, at := o.findHeader(samples); at >= 0 && !o.NoHeader {
		return o.withHeader(s, at)
	}
	s, err := choose(samples)
	switch {
	case err != nil || len(s.rows) == 0:
		return layout{dialect: s.dialect, value: 1, width: 2}, err
	case o.Header, o.WholeRow && !o.NoHeader:
		return o.withHeader(s, s.first())
	}
	return o.withoutHeader(s)
}

// sample parses the head with a separator, and decides on the quoting of the whole file. Many programs
// write tabs and bars without quoting, so there it is on only if the table makes no sense otherwise.
func (o Options) sample(h head, separator byte) sample {
	if o.Quoting != QuotingUnknown || separator == ',' || separator == ';' {
		return h.sample(separator, cmp.Or(o.Quoting, QuotingOn))
	}
	quoted, bare := h.sample(separator, QuotingOn), h.sample(separator, QuotingUnknown)
	_, quotedHeader := o.findHeader([]sample{quoted})
	_, bareHeader := o.findHeader([]sample{bare})
	// Only a spreadsheet turns an export of kvcli into such a file.
	exported := quotedHeader >= 0 && quoted.rows[quotedHeader].column(EscapedColumn) >= 0
	if exported || quotedHeader >= 0 && bareHeader < 0 || quoted.even() && !bare.even() {
		return quoted
	}
	return bare
}

// findHeader finds the first row with the expected column names in samples, which are the file's
// first rows parsed with different separators. It returns that sample and the row's index, or -1 if
// there is no such row.
func (o Options) findHeader(samples []sample) (found sample, at int) {
	at = -1
	for _, s := range samples {
		i := slices.IndexFunc(s.rows, func(r row) bool {
			return !slices.ContainsFunc(o.names(), func(name string) bool { return r.column(name) < 0 })
		})
		if i >= 0 && (at < 0 || s.rows[i].line < found.rows[at].line) {
			found, at = s, i
		}
	}
	return found, at
}

// choose returns the sample whose separator splits the most rows, preferring equal cell counts.
// Tabs win a tie, because they rarely occur in text.
func choose(samples []sample) (sample, error) {
	rank := func(s sample) int {
		if s.even() {
			return 2*s.split() + 1
		}
		return 2 * s.split()
	}
	slices.SortStableFunc(samples, func(a, b sample) int { return rank(b) - rank(a) })
	s := samples[0]
	switch {
	case len(s.rows) == 0:
		return s, s.err
	case s.split() == 0:
		return s, refuse(s.rows[0].line, "the row %s has only one cell, but a key and a value need two: pass --separator, or skip a title with --skip-lines", s.rows[0])
	case len(samples) > 1 && rank(samples[1]) == rank(s) && s.separator != '\t':
		return s, refuse(s.rows[0].line, "the separator could be a comma or a semicolon: pass --separator comma or --separator semicolon")
	}
	return s, nil
}

// withHeader returns the layout whose header is the row at index at. Rows above it are skipped as a
// title if they have single cells, or if they cannot be rows of the table and an empty line follows.
func (o Options) withHeader(s sample, at int) (layout, error) {
	l := layout{dialect: s.dialect, header: s.rows[at], width: s.rows[at].width}
	if err := o.columns(&l, l.header); err != nil || at == 0 {
		return l, err
	}
	fits := func(r row) bool { return r.filled > 1 && len(r.cells) > max(l.key, l.value) && r.width <= l.width }
	if s.first() < at && s.rows[at-1].line == l.header.line-1 || slices.ContainsFunc(s.rows[:at], fits) {
		return l, refuse(l.header.line, "this looks like the header, but the rows above it could be data: pass --skip-lines %d to skip them, or --no-header if they are data", l.header.line-1)
	}
	l.notes = append(l.notes, fmt.Sprintf("line %d is the header: skipping the lines above it", l.header.line))
	return l, nil
}

func (o Options) withoutHeader(s sample) (layout, error) {
	first := s.rows[0]
	l := layout{dialect: s.dialect, width: 2}
	if o.Key != "" || o.Value != "" || o.WholeRow {
		l.width = len(first.cells)
	}
	if err := o.columns(&l, s.rows[s.first()]); err != nil || o.NoHeader {
		return l, err
	}
	if s.looksLikeHeader() || first.filled == 1 && len(s.rows) > 1 && s.rows[1].line > first.line+1 {
		return l, refuse(first.line, "%s could be a header or a title: pass --header or --skip-lines if it is, or --no-header if it is data", first)
	}
	l.notes = append(l.notes, fmt.Sprintf("no row names the columns key and value, so line %d (%s) is read as data; pass --header or --no-header to be explicit", first.line, first))
	return l, nil
}

// columns sets the key and value columns of l. first is the first row of the table.
func (o Options) columns(l *layout, first row) (err error) {
	if l.key, err = l.column("key", o.Key, first); err != nil {
		return err
	}
	if o.WholeRow {
		return l.selectWholeRow(first)
	}
	if l.value, err = l.column("value", o.Value, first); err != nil {
		return err
	}
	switch {
	case l.key >= 0 && l.value >= 0:
	case max(first.width, l.key+1, l.value+1) > 2:
		return refuse(first.line, "there are %d columns (%s): select two by name or number with --key-column and --value-column, or store all with --key-column and --whole-row", first.width, first)
	case l.key == 1 || l.value == 0:
		l.key = 1
		l.value = 0
	default:
		l.key = 0
		l.value = 1
	}
	l.width = max(l.width, l.key+1, l.value+1)
	return nil
}

// column returns the index of the given column, or else of the column with the name usual. It
// returns -1 if neither exists.
func (l *layout) column(usual, given string, first row) (int, error) {
	if n, err := strconv.Atoi(given); err == nil {
		if n < 1 || n > len(first.cells) {
			return 0, refuse(first.line, "--%s-column %d: the columns are 1 to %d", usual, n, len(first.cells))
		}
		return n - 1, nil
	}
	name := cmp.Or(given, usual)
	switch at := l.header.column(name); {
	case at < 0 && given != "":
		return 0, refuse(first.line, "no header row has the columns given by --key-column and --value-column; the first row is %s. Specify both columns by name, or use their numbers", first)
	case at >= 0 && (row{cells: l.header.cells[at+1:]}).column(name) >= 0:
		return 0, refuse(first.line, "two columns are named %q: pass a column number to --%s-column", name, usual)
	default:
		return at, nil
	}
}

// String formats the first cells of a row for a message.
func (r row) String() string {
	const shownMax = 12
	var shown []string
	for _, cell := range r.cells[:min(len(r.cells), shownMax)] {
		shown = append(shown, fmt.Sprintf("%.30q", cell))
	}
	return strings.Join(shown, " ")
}
