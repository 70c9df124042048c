package transfer

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// expiresField is the field that holds a key's expiry time. Its kvd prefix avoids collisions with
// fields in files from other programs.
const expiresField = "kvd_expires"

// ExportLines writes pairs as JSON lines that Lines can read.
func ExportLines(w io.Writer, pairs iter.Seq2[Lasting, error]) (Summary, error) {
	return exportList(output.NewList(w, output.JSONLines), pairs, func(p Lasting) output.Record {
		if p.Expires.IsZero() {
			return exportRecord(p)[:2]
		}
		return exportRecord(p)
	})
}

// ExportSheet writes pairs as a table that CSV can read.
func ExportSheet(w io.Writer, pairs iter.Seq2[Lasting, error]) (Summary, error) {
	return exportList(output.NewList(w, output.Sheet).Like(exportRecord(Lasting{})), pairs, exportRecord)
}

func exportRecord(p Lasting) output.Record {
	var expires any
	if !p.Expires.IsZero() {
		expires = p.Expires.Format(time.RFC3339Nano)
	}
	return output.Record{
		{Name: "key", Value: output.Bytes(p.Key)},
		{Name: "value", Value: output.Bytes(p.Value)},
		{Name: expiresField, Value: expires},
	}
}

func exportList(
	list *output.List, pairs iter.Seq2[Lasting, error], record func(Lasting) output.Record,
) (Summary, error) {
	s, err := export(pairs, func(p Lasting) error { return list.Row(record(p)) })
	if closeErr := list.Close(); err == nil {
		err = closeErr
	}
	return s, err
}

// ExportTree writes each pair to a file under root, using the key as the path. It overwrites
// existing files, and fails if a key is not a clean relative path. The files are durable when it
// returns without an error.
func ExportTree(root string, pairs iter.Seq2[Lasting, error]) (Summary, error) {
	s, err := export(pairs, func(p Lasting) error {
		name := string(p.Key)
		if !isPlainPath(name) {
			return kv.Errorf(kv.Invalid, "key %s is not a valid relative path: export it with --jsonl", literal.FormatKey(p.Key))
		}
		file := filepath.Join(root, filepath.FromSlash(name))
		err := os.MkdirAll(filepath.Dir(file), 0o700)
		if err == nil {
			err = writePrivate(file, p.Value)
		}
		const remedy = "the export is not complete. To export arbitrary keys, use --jsonl or --csv instead of --to-dir"
		switch {
		case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EISDIR):
			return fmt.Errorf("key %s needs a path to be both a file and a directory (%w): %s", literal.FormatKey(p.Key), err, remedy)
		case errors.Is(err, syscall.ENAMETOOLONG), errors.Is(err, syscall.EINVAL), errors.Is(err, syscall.EILSEQ):
			return fmt.Errorf("key %s is not a valid file name on this file system (%w): %s", literal.FormatKey(p.Key), errors.Unwrap(err), remedy)
		}
		return err
	})
	if err == nil && s.Keys > 0 {
		err = durable.SyncTree(root)
	}
	return s, err
}

// writePrivate writes a file that only its owner can read, even if it replaces one that others could.
func writePrivate(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_ = f.Chmod(0o600) // file systems without modes, such as FAT, refuse it
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// isPlainPath reports whether name is a clean path below the root, so that no two keys map to the
// same file.
func isPlainPath(name string) bool {
	return utf8.ValidString(name) && path.Clean(name) == name && name != "." && !strings.ContainsRune(name, 0) &&
		filepath.IsLocal(filepath.FromSlash(name))
}

func export(pairs iter.Seq2[Lasting, error], write func(Lasting) error) (Summary, error) {
	var s Summary
	began := time.Now()
	for p, err := range pairs {
		if err == nil {
			err = write(p)
		}
		if err != nil {
			s.Elapsed = time.Since(began)
			return s, err
		}
		s.Keys++
		s.Bytes += int64(len(p.Value))
	}
	s.Elapsed = time.Since(began)
	return s, nil
}
