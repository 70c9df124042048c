package cli

import (
	"context"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/cli/charset"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/sheet"
	"github.com/kvd-db/kvd/internal/cli/transfer"
	"github.com/kvd-db/kvd/internal/literal"
)

// items is a sequence of keys and values to import or verify.
type items = iter.Seq2[transfer.Item, error]

// sourceFlags holds the flags that select the input of import and verify, and their concurrency.
type sourceFlags struct {
	dir, jsonl, json, csv       string
	prefix, encoding, separator string
	table                       transfer.CSVOptions
	objects                     transfer.JSONOptions
	workers                     int
	retryFor                    time.Duration
	ignored                     transfer.Ignored
	quotes, noQuotes            bool
	allowSkipped, allowReplaced bool
	strict                      bool

	position *position // in the file, once it is open; nil for a directory
}

// csvFlags lists the flags that apply only to --csv.
var csvFlags = []string{
	"separator", "key-column", "value-column", "whole-row", "header", "no-header",
	"skip-lines", "cells", "quotes", "no-quotes",
}

var dialects = []string{transfer.DialectPlain, transfer.DialectConsul, transfer.DialectEtcd, transfer.DialectMap}

var separators = map[string]byte{
	"": 0, "comma": ',', ",": ',', "semicolon": ';', ";": ';', "tab": '\t',
	"\t": '\t', `\t`: '\t', "bar": '|', "|": '|',
}

func (s *sourceFlags) add(c *invocation, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.dir, "from-dir", "", "`DIR` read all files under this directory; each file's relative path is a key and its contents are the value")
	f.StringVar(&s.jsonl, "jsonl", "", "`FILE` read JSON lines of the form {\"key\": ..., \"value\": ...}, as written by export, from this file (- for standard input)")
	f.StringVar(&s.json, "json", "", "`FILE` read JSON from this file: an array of key-value objects or of records, or one object that maps keys to values")
	f.StringVar(&s.objects.Dialect, "dialect", "", "JSON dialect: plain, consul (base64 values), etcd (base64 keys and values) or map (field names are keys) (default: detected from the fields)")
	f.StringVar(&s.objects.KeyField, "key-field", "", "`NAME` read JSON records whose key is in this field, such as id or user.email; the whole record is the value")
	f.StringVar(&s.objects.ValueField, "value-field", "", "`NAME` with --key-field, store only this field of each record")
	f.StringVar(&s.objects.Records, "records", "", "`NAME` read the pairs or records in this array of a JSON object, such as items or data.rows")
	f.StringVar(&s.csv, "csv", "", "`FILE` read a CSV table, such as one saved by a spreadsheet, from this file")
	f.StringVar(&s.encoding, "encoding", "", "`NAME` text encoding of a file that has no byte order mark, such as utf-16le, latin-1 or windows-1252 (default utf-8)")
	f.StringVar(&s.separator, "separator", "", "CSV separator: comma, semicolon, tab or bar (default: detected from the first rows)")
	f.StringVar(&s.table.Key, "key-column", "", "`COLUMN` CSV column of the keys, by name or by number starting at 1 (default: the column named key, or the first of two)")
	f.StringVar(&s.table.Value, "value-column", "", "`COLUMN` CSV column of the values, by name or by number starting at 1 (default: the column named value, or the second of two)")
	f.BoolVar(&s.table.WholeRow, "whole-row", false, "store each CSV row as a JSON object whose fields are named by the header")
	f.BoolVar(&s.table.Header, "header", false, "treat the first CSV row as column names")
	f.BoolVar(&s.table.NoHeader, "no-header", false, "treat the first CSV row as data")
	f.BoolVar(&s.quotes, "quotes", false, "a quote at the start of a CSV cell encloses it, as in the files of spreadsheets (the default with commas and semicolons)")
	f.BoolVar(&s.noQuotes, "no-quotes", false, "quotes in CSV cells are ordinary characters, as in the tab-separated output of databases")
	f.IntVar(&s.table.SkipLines, "skip-lines", 0, "`N` number of lines to skip at the start of the CSV file")
	f.StringVar(&s.table.Cells, "cells", "", "notation of CSV cells: text (plain text, the default) or words (kvcli's notation, as printed by -o csv)")
	f.StringVar(&s.prefix, "prefix", "", "`KEY` prefix to prepend to every key")
	f.IntVar(&s.workers, "workers", 32, "number of concurrent operations; with 1, import commits each key by itself, in the order of the source")
	f.DurationVar(&s.retryFor, "retry-for", time.Minute, "how long to retry one operation before the command fails")
	f.BoolVar(&s.allowSkipped, "allow-skipped", false, "succeed although files or rows that cannot be stored are skipped")
	f.BoolVar(&s.allowReplaced, "allow-replaced", false, "succeed although rows are replaced by later rows with the same key")
	f.BoolVar(&s.ignored.Expiry, "without-expiry", false, "ignore the fields and columns with expiry times, TTLs and leases, so that all keys are permanent")
	f.StringArrayVar(&s.ignored.Fields, "ignore-field", nil, "`NAME` accept that this field or column is not applied to the values; may be repeated")
	f.BoolVar(&s.strict, "strict", false, "exit with code 1 even if the only skipped rows are those that have expired")
	c.mustComplete(cmd, "encoding", charset.Common())
	c.mustComplete(cmd, "separator", []string{"comma", "semicolon", "tab", "bar"})
	c.mustComplete(cmd, "dialect", dialects)
	c.mustComplete(cmd, "cells", []string{transfer.CellsText, transfer.CellsWords})
}

// check rejects invalid flag values and combinations.
func (s *sourceFlags) check(f *pflag.FlagSet) error {
	var known bool
	s.table.Separator, known = separators[s.separator]
	if f.Changed("header") && !s.table.Header {
		s.table.NoHeader = true
	}
	switch {
	case s.quotes && s.noQuotes:
		return usage("--quotes and --no-quotes are mutually exclusive")
	case s.quotes:
		s.table.Quoting = sheet.QuotingOn
	case s.noQuotes, f.Changed("quotes"):
		s.table.Quoting = sheet.QuotingOff
	}
	switch at := slices.IndexFunc(csvFlags, f.Changed); {
	case len(slices.DeleteFunc([]string{s.dir, s.jsonl, s.json, s.csv}, func(x string) bool { return x == "" })) != 1:
		return usage("specify exactly one of --from-dir DIR, --jsonl FILE, --json FILE and --csv FILE")
	case s.workers < 1 || s.workers > transfer.WorkersMax:
		return usage("--workers %d: must be between 1 and %d", s.workers, transfer.WorkersMax)
	case at >= 0 && s.csv == "":
		return usage("--%s requires --csv", csvFlags[at])
	case s.encoding != "" && s.dir != "":
		return usage("--from-dir stores file contents unchanged: omit --encoding")
	case s.objects.Dialect != "" && s.json+s.jsonl == "":
		return usage("--dialect requires --json or --jsonl")
	case s.objects.Dialect != "" && !slices.Contains(dialects, s.objects.Dialect):
		return usage("--dialect %q: must be plain, consul, etcd or map", s.objects.Dialect)
	case s.objects.KeyField != "" && (s.json+s.jsonl == "" || s.objects.Dialect != ""):
		return usage("--key-field requires --json or --jsonl, and no --dialect; for CSV, use --key-column")
	case s.objects.Records != "" && (s.json+s.jsonl == "" || s.objects.Dialect == transfer.DialectMap):
		return usage("--records requires --json or --jsonl, and excludes --dialect map")
	case s.dir != "" && (s.ignored.Expiry || len(s.ignored.Fields) > 0 || s.allowReplaced):
		return usage("the files of --from-dir have no fields and no repeated keys: omit --without-expiry, --ignore-field and --allow-replaced")
	case s.strict && s.allowSkipped:
		return usage("--strict and --allow-skipped are mutually exclusive")
	case s.objects.ValueField != "" && s.objects.KeyField == "":
		return usage("--value-field requires --key-field")
	case s.table.WholeRow && (s.table.Value != "" || s.table.Cells == transfer.CellsWords):
		return usage("--whole-row stores all cells as text: omit --value-column and --cells words")
	case !known:
		return usage("--separator %q: must be comma, semicolon, tab or bar", s.separator)
	case s.table.Header && s.table.NoHeader:
		return usage("--header and --no-header are mutually exclusive")
	case s.table.SkipLines < 0:
		return usage("--skip-lines %d: must be 0 or more", s.table.SkipLines)
	case !slices.Contains([]string{"", transfer.CellsText, transfer.CellsWords}, s.table.Cells):
		return usage("--cells %q: must be %s or %s", s.table.Cells, transfer.CellsText, transfer.CellsWords)
	}
	return nil
}

// open returns the items of the source and a function that closes the source.
func (s *sourceFlags) open(c *invocation, cmd *cobra.Command) (all items, closer func(), err error) {
	if err := s.check(cmd.Flags()); err != nil {
		return nil, nil, err
	}
	prefix, err := c.parseKeyInline(s.prefix)
	if err != nil {
		return nil, nil, err
	}
	if dir := c.text(s.dir); dir != "" {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return nil, nil, usage("--from-dir %s: not a readable directory", dir)
		}
		return transfer.Tree(dir, prefix), func() {}, nil
	}
	encoding, err := charset.Named(s.encoding)
	if err != nil {
		return nil, nil, err
	}
	in, closer, err := c.openInput(s.jsonl + s.json + s.csv)
	if err != nil {
		return nil, nil, err
	}
	s.table.Key = c.text(s.table.Key)
	s.table.Value = c.text(s.table.Value)
	s.objects.KeyField = c.text(s.objects.KeyField)
	s.objects.ValueField = c.text(s.objects.ValueField)
	s.objects.Records = c.text(s.objects.Records)
	s.ignored.Fields = c.texts(s.ignored.Fields)
	s.objects.Ignored = s.ignored
	s.table.Ignored = s.ignored
	// A regular file is thus read up to three times: for its checksum, for its syntax, and for the
	// transfer. The notes are enabled only for the last pass, so that each appears once.
	err = precheck(in, func() error { return checkPacked(cmd.Context(), in) })
	if err == nil {
		err = precheck(in, func() error { return parseAll(cmd.Context(), s.read(unpacked(in), encoding, prefix)) })
	}
	if err != nil {
		closer()
		return nil, nil, err
	}
	s.table.Note = func(note string) { fmt.Fprintln(c.app.err, note) }
	s.objects.Note = s.table.Note
	s.position = newPosition(in)
	return s.read(unpacked(s.position), encoding, prefix), closer, nil
}

func (s *sourceFlags) read(in io.Reader, e charset.Encoding, prefix []byte) items {
	switch {
	case s.csv != "":
		return transfer.CSV(e.Read(in), prefix, s.table)
	case s.json != "":
		return s.objects.Objects(e.Read(in), prefix)
	}
	return s.objects.Lines(e.Read(in), prefix)
}

// checkLosses fails if a transfer has left out data, unless the flags accept that.
func (s *sourceFlags) checkLosses(sum transfer.Summary, verb string) error {
	var losses []string
	switch lost := sum.Skipped - sum.Expired; {
	case lost > 0 && !s.allowSkipped && !s.strict:
		losses = append(losses, plural(lost, "key")+" skipped, which --allow-skipped accepts")
	case sum.Skipped > 0 && s.strict:
		losses = append(losses, plural(sum.Skipped, "key")+" skipped")
	}
	if r := sum.Replaced; r.Lost > 0 && !s.allowReplaced {
		losses = append(losses, fmt.Sprintf("%s replaced by a later row with the same key and another value, such as %s, which --allow-replaced accepts",
			plural(r.Lost, "row"), literal.FormatKey([]byte(r.Example))))
	}
	if len(losses) == 0 {
		return nil
	}
	return fmt.Errorf("%s; all others were %s", strings.Join(losses, "; "), verb)
}

// openInput opens the named file, or standard input if name is "-".
func (c *invocation) openInput(name string) (in io.Reader, closer func(), err error) {
	if name == "-" {
		if c.app.mode != modeOnce {
			return nil, nil, usage("-: standard input is not available in a prompt or script; specify a file")
		}
		return interrupt.Reader(c.ctx, c.app.in), func() {}, nil
	}
	if in, closer, err = interrupt.Open(c.ctx, c.text(name)); err != nil {
		return nil, nil, usage("%v", err)
	}
	return in, closer, nil
}

// precheck lets check read in, and then rewinds it, so that an invalid file is rejected before
// anything is written. It does nothing unless in is a regular file.
func precheck(in io.Reader, check func() error) error {
	f, ok := in.(*os.File)
	if !ok {
		return nil
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return err
	}
	start, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	if err := check(); err != nil {
		return err
	}
	_, err = f.Seek(start, io.SeekStart)
	return err
}

func parseAll(ctx context.Context, all items) error {
	for _, err := range all {
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}
