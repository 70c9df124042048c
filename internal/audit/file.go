package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

const (
	// filesKept counts the current file and its predecessors, PATH.1 to PATH.7.
	filesKept = 8
	// tailBytes holds a torn line and the end of the line before it, even if JSON escapes every byte.
	tailBytes = 4 * lineKeyBytes
)

// lineStart begins every line, and so tells an audit log from a file that was named by mistake.
const lineStart = `{"time":"`

// file is the destination of a Log. A regular file holds only whole lines, and rotates. Anything else,
// such as a pipe or a link to one, is only appended to.
type file struct {
	path     string
	bytesMax int64
	handle   *os.File    // nil if it could not be reopened
	regular  fs.FileInfo // nil unless the path named a regular file
}

// open opens the file, and reports whether the log ends without a clean stop.
func (f *file) open() (unclean bool, err error) {
	// Unlike O_WRONLY, O_RDWR does not wait for the reader of a pipe.
	if f.handle, err = os.OpenFile(f.path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600); err != nil {
		return false, err
	}
	info, err := os.Lstat(f.path)
	if err == nil && info.Mode().IsRegular() {
		f.regular = info
		unclean, err = f.takeOver()
	}
	if err != nil {
		f.close()
	}
	return unclean, err
}

// takeOver locks a regular file, and removes a line that a crash has torn.
func (f *file) takeOver() (unclean bool, _ error) {
	if err := syscall.Flock(int(f.handle.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return false, fmt.Errorf("another process writes to %s", f.path)
	}
	size := f.regular.Size()
	if size == 0 {
		_, err := os.Stat(f.name(1)) // a crash may have followed a rotation
		return err == nil, nil
	}
	end, err := f.endOfData(size)
	if err != nil {
		return false, err
	}
	head, tail := make([]byte, min(end, int64(len(lineStart)))), make([]byte, min(end, tailBytes))
	if _, err := f.handle.ReadAt(head, 0); err != nil {
		return false, err
	}
	if _, err := f.handle.ReadAt(tail, end-int64(len(tail))); err != nil {
		return false, err
	}
	// Zeros may also replace the first lines, but many other formats begin with them.
	if !bytes.HasPrefix([]byte(lineStart), head) && (head[0] != 0 || !bytes.Contains(tail, []byte(lineStart))) {
		return false, fmt.Errorf("%s has other contents", f.path)
	}
	if end -= int64(len(tail) - 1 - bytes.LastIndexByte(tail, '\n')); end < size {
		return true, f.handle.Truncate(end)
	}
	return !bytes.HasSuffix(tail, []byte(`"op":"`+opStop+"\"}\n")), nil
}

// endOfData returns the size without trailing zeros. A power failure may leave them in place of all the
// lines that were not synced.
func (f *file) endOfData(size int64) (int64, error) {
	for buffer := make([]byte, tailBytes); size > 0; {
		part := buffer[:min(size, tailBytes)]
		size -= int64(len(part))
		if _, err := f.handle.ReadAt(part, size); err != nil {
			return 0, err
		}
		if n := len(bytes.TrimRight(part, "\x00")); n > 0 {
			return size + int64(n), nil
		}
	}
	return 0, nil
}

// write appends all lines or, in a regular file, none.
func (f *file) write(lines []byte) error {
	size, err := f.prepare(int64(len(lines)))
	if err != nil {
		return err
	}
	if _, err = f.handle.Write(lines); err != nil && f.regular != nil {
		_ = f.handle.Truncate(size) // the error of the write says more
	}
	return err
}

// prepare starts a new file if the current one is full, or if another program has moved or deleted it.
// It returns the size of a regular file.
func (f *file) prepare(adding int64) (size int64, _ error) {
	if f.regular != nil {
		if now, err := os.Lstat(f.path); err == nil && os.SameFile(now, f.regular) {
			if now.Size() == 0 || now.Size()+adding <= f.bytesMax {
				return now.Size(), nil
			}
			if err := f.rotate(); err != nil {
				return 0, err
			}
		}
		f.close()
	}
	if f.handle == nil {
		if _, err := f.open(); err != nil {
			return 0, err
		}
	}
	info, err := f.handle.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f *file) rotate() error {
	for age := filesKept - 1; age > 0; age-- {
		if err := os.Rename(f.name(age-1), f.name(age)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (f *file) name(age int) string {
	if age == 0 {
		return f.path
	}
	return fmt.Sprintf("%s.%d", f.path, age)
}

func (f *file) close() {
	_, _ = f.handle.Sync(), f.handle.Close() // a pipe cannot be synced, and a nil handle only returns errors
	f.handle, f.regular = nil, nil
}
