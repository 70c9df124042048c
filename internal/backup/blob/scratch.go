package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
)

// scratch keeps its objects in one unlinked temporary file, so that even a killed process leaves
// nothing behind.
type scratch struct {
	mu      sync.Mutex
	file    *os.File // nil until the first write
	end     int64
	objects map[string][2]int64 // offset and length
}

// Scratch returns a temporary directory whose objects can only be created and read. Its space is
// freed by release, or when the directory is garbage collected.
func Scratch() (d Dir, release func()) {
	s := &scratch{objects: map[string][2]int64{}}
	return Dir{backend: s}, func() { _ = s.file.Close() } // a nil file returns an error
}

func (s *scratch) path(name string) string { return "temporary file " + name }

func (s *scratch) write(_ context.Context, name string, data []byte, _ bool) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "kvcli-"); err == nil {
			err = os.Remove(s.file.Name())
		}
	}
	if err == nil {
		_, err = s.file.WriteAt(data, s.end)
	}
	if err != nil {
		return fmt.Errorf("cannot write a temporary file (%w): set TMPDIR to a directory with more space", err)
	}
	s.objects[name] = [2]int64{s.end, int64(len(data))}
	s.end += int64(len(data))
	return nil
}

func (s *scratch) open(_ context.Context, name string) (io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.objects[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(io.NewSectionReader(s.file, at[0], at[1])), nil
}

func (*scratch) exists(context.Context, string) (bool, error) { return false, errors.ErrUnsupported }

func (*scratch) list(context.Context, string) ([]Entry, error) { return nil, errors.ErrUnsupported }

func (*scratch) remove(context.Context, string) error { return errors.ErrUnsupported }
