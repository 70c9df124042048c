package main

import (
	"context"
	"fmt"
	"io"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/cmd/kvcli/charset"
	"github.com/kvd-db/kvd/cmd/kvcli/transfer"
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
	strict                      bool
}

// csvFlags lists the flags that apply only to --csv.
var csvFlags = []string{"separator", "key-column", "value-column", "header", "no-header", "skip-lines", "cells"}

var dialects = []string{transfer.DialectPlain, transfer.DialectConsul, transfer.DialectEtcd}

var separators = map[string]byte{"": 0, "comma": ',', ",": ',', "semicolon": ';', ";": ';', "tab": '\t', "\t": '\t', `\t`: '\t', "bar": '|', "|": '|'}

func (s *sourceFlags) add(c *invocation, cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.dir, "from-dir", "", "all files below `DIR`: a key is the path below DIR, its value the file")
	f.StringVar(&s.jsonl, "jsonl", "", "lines of JSON from `FILE` (-: standard input): {\"key\": ..., \"value\": ...}, as export writes them")
	f.StringVar(&s.json, "json", "", "an array of such objects from `FILE`, as scan -o json prints it")
	f.StringVar(&s.objects.Dialect, "dialect", "", "json, jsonl: plain, consul (values are base64) or etcd (keys too) (default: as the fields show)")
	f.StringVar(&s.csv, "csv", "", "a table from `FILE`, as spreadsheets save it")
	f.StringVar(&s.encoding, "encoding", "", "`NAME` of the encoding of a file without a byte order mark, like utf-16le, latin-1, windows-1252 (default utf-8)")
	f.StringVar(&s.separator, "separator", "", "csv: comma, semicolon, tab or bar (default: as the first rows show)")
	f.StringVar(&s.table.Key, "key-column", "", "csv: the `COLUMN` of the keys, by name or number from 1 (default: key, or the first of two)")
	f.StringVar(&s.table.Value, "value-column", "", "csv: the `COLUMN` of the values (default: value, or the second of two)")
	f.BoolVar(&s.table.Header, "header", false, "csv: the first row of the table names the columns")
	f.BoolVar(&s.table.NoHeader, "no-header", false, "csv: the first row is data")
	f.IntVar(&s.table.SkipLines, "skip-lines", 0, "csv: leave out the first `N` lines")
	f.StringVar(&s.table.Cells, "cells", "", "csv: cells hold text (the default), or words as -o csv prints them")
	f.StringVar(&s.prefix, "prefix", "", "`KEY` to put before every key")
	f.IntVar(&s.workers, "workers", 32, "operations at a time")
	f.DurationVar(&s.retryFor, "retry-for", time.Minute, "how long one key is tried before the command gives up")
	f.BoolVar(&s.strict, "strict", false, "end with exit code 1 if anything was skipped")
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
	switch at := slices.IndexFunc(csvFlags, f.Changed); {
	case len(slices.DeleteFunc([]string{s.dir, s.jsonl, s.json, s.csv}, func(x string) bool { return x == "" })) != 1:
		return usage("give one of --from-dir DIR, --jsonl FILE, --json FILE and --csv FILE")
	case s.workers < 1 || s.workers > transfer.WorkersMax:
		return usage("--workers %d: it must lie in 1..%d", s.workers, transfer.WorkersMax)
	case at >= 0 && s.csv == "":
		return usage("--%s is for --csv", csvFlags[at])
	case s.encoding != "" && s.dir != "":
		return usage("--from-dir stores the bytes of files as they are: leave out --encoding")
	case s.objects.Dialect != "" && s.json+s.jsonl == "":
		return usage("--dialect is for --json and --jsonl")
	case s.objects.Dialect != "" && !slices.Contains(dialects, s.objects.Dialect):
		return usage("--dialect %q: it is plain, consul or etcd", s.objects.Dialect)
	case !known:
		return usage("--separator %q: it is comma, semicolon, tab or bar", s.separator)
	case s.table.Header && s.table.NoHeader:
		return usage("--header and --no-header exclude each other")
	case s.table.SkipLines < 0:
		return usage("--skip-lines %d: it must be 0 or more", s.table.SkipLines)
	case !slices.Contains([]string{"", transfer.CellsText, transfer.CellsWords}, s.table.Cells):
		return usage("--cells %q: it is %s or %s", s.table.Cells, transfer.CellsText, transfer.CellsWords)
	}
	return nil
}

// open returns the items of the source and a function that closes the source.
func (s *sourceFlags) open(c *invocation, cmd *cobra.Command) (all items, closer func(), err error) {
	if err := s.check(cmd.Flags()); err != nil {
		return nil, nil, err
	}
	prefix, err := c.parseInline(s.prefix)
	if err != nil {
		return nil, nil, err
	}
	if dir := c.text(s.dir); dir != "" {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return nil, nil, usage("--from-dir %s: it is no directory that can be read", dir)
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
	s.table.Key, s.table.Value = c.text(s.table.Key), c.text(s.table.Value)
	read := func() items { return s.read(in, encoding, prefix) }
	if s.jsonl == "" { // for compatibility, --jsonl writes the lines before a bad one
		if err := validateInput(cmd.Context(), in, read); err != nil {
			closer()
			return nil, nil, err
		}
	}
	s.table.Note = func(note string) { fmt.Fprintln(c.app.err, note) }
	s.objects.Note = s.table.Note
	return read(), closer, nil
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

// openInput opens the named file, or standard input if name is "-".
func (c *invocation) openInput(name string) (in io.Reader, closer func(), err error) {
	if name == "-" {
		if c.app.mode != modeOnce {
			return nil, nil, usage("-: standard input is not free here; name a file")
		}
		return c.app.in, func() {}, nil
	}
	f, err := os.Open(c.text(name))
	if err != nil {
		return nil, nil, usage("%v", err)
	}
	return f, func() { _ = f.Close() }, nil // the file was only read
}

// validateInput parses all of in and rewinds it, so that an invalid file is rejected before
// anything is written. It does nothing unless in is a regular file.
func validateInput(ctx context.Context, in io.Reader, read func() items) error {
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
	for _, err := range read() {
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	_, err = f.Seek(start, io.SeekStart)
	return err
}
