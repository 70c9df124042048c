package blob

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// local is the path of a directory. Only its owner can read the files that it creates.
type local string

func (l local) path(name string) string { return filepath.Join(string(l), name) }

// write leaves a file NAME.DIGITS.tmp behind if the process is killed.
func (l local) write(_ context.Context, name string, data []byte, replace bool) error {
	err := writeFile(l.path(name), data, replace)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return kv.Errorf(kv.DiskFull, "%v: free some space, and the backup can resume", err)
	}
	return err
}

// writeFile creates the file's directory if it is missing.
func writeFile(path string, data []byte, replace bool) error {
	options := []durable.Option{durable.Concurrent}
	if !replace {
		options = append(options, durable.Exclusive)
	}
	err := durable.WriteFile(path, data, options...)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, data, options...)
}

func (l local) open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(l.path(name))
}

func (l local) exists(_ context.Context, name string) (bool, error) {
	_, err := os.Stat(l.path(name))
	return err == nil, unlessMissing(err)
}

func (l local) list(_ context.Context, dir string) (all []Entry, _ error) {
	entries, err := os.ReadDir(l.path(dir))
	if err != nil {
		return nil, unlessMissing(err)
	}
	for _, e := range entries {
		switch info, err := os.Stat(filepath.Join(l.path(dir), e.Name())); {
		case unlessMissing(err) != nil:
			return nil, err
		case err != nil: // it was removed in the meantime
		case info.IsDir():
			all = append(all, Entry{Name: e.Name() + "/"})
		default:
			all = append(all, Entry{e.Name(), info.Size()})
		}
	}
	return all, nil
}

func (l local) remove(_ context.Context, name string) error {
	return unlessMissing(os.Remove(l.path(name)))
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
