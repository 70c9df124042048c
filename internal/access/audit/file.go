package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/internal/private"
)

const (
	// filesKept counts the current file and its predecessors, PATH.1 to PATH.7.
	filesKept = 8
	// tailBytes holds a torn line and the end of the line before it, even if JSON escapes every byte.
	tailBytes = 4 * lineKeyBytes
	// rotateRetry is the pause after a failed rotation, whose renames collectors may notice.
	rotateRetry = time.Minute
)

// lineStart begins every line, and so tells an audit log from a file that was named by mistake.
const lineStart = `{"time":"`

// file is the destination of a Log. A regular file holds only whole lines, and rotates. Anything else,
// such as a pipe, a socket, a link or the standard output, is only appended to.
type file struct {
	path     string
	bytesMax int64
	handle   *os.File    // nil if it could not be reopened
	regular  fs.FileInfo // nil unless the path named a regular file
	socket   bool        // the path has named a socket
	torn     bool        // a stream ends in the middle of a line

	rotateAfter time.Time
	rotateErr   error                 // of the last rotation
	overgrown   atomic.Pointer[error] // rotateErr, while the file exceeds the limit of all files
}

// open opens the file, and reports whether the log ends without a clean stop.
func (f *file) open() (unclean bool, err error) {
	if f.handle, err = f.openStream(); f.handle != nil || err != nil {
		return false, err
	}
	if previous, err := os.Stat(f.name(1)); err == nil && previous.Mode().IsRegular() {
		_ = createLike(f.path, previous) // a crash may have interrupted a rotation; a private file also serves
	}
	private.RestrictLog(f.path)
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
	// Move the end back to just after the last newline.
	end -= int64(len(tail) - 1 - bytes.LastIndexByte(tail, '\n'))
	if end < size {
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
	if f.regular == nil {
		return f.writeStream(lines)
	}
	if _, err = f.handle.Write(lines); err != nil {
		_ = f.handle.Truncate(size) // the error of the write says more
	}
	return err
}

// prepare starts a new file if the current one is full, or if another program has moved or deleted it.
// It returns the size of a regular file.
func (f *file) prepare(adding int64) (size int64, _ error) {
	if f.regular != nil {
		now, err := os.Lstat(f.path)
		if err != nil || !os.SameFile(now, f.regular) {
			if moved, err := f.handle.Stat(); err == nil {
				_ = createLike(f.path, moved) // otherwise open creates a private file, or reports the cause
			}
		} else if !f.rotateIfFull(now, adding) {
			return now.Size(), nil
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

// rotateIfFull reports whether it has rotated the file. One that cannot rotate, such as a mount point,
// keeps growing, because the alternative is to lose records.
func (f *file) rotateIfFull(current fs.FileInfo, adding int64) (rotated bool) {
	size := current.Size()
	if size > 0 && size+adding > f.bytesMax && time.Now().After(f.rotateAfter) {
		f.rotateErr = f.rotate(current)
		rotated = f.rotateErr == nil
		if !rotated {
			f.rotateAfter = time.Now().Add(rotateRetry)
		}
	}
	if err := f.rotateErr; err != nil && size+adding > filesKept*f.bytesMax {
		f.overgrown.Store(&err)
	} else {
		f.overgrown.Store(nil)
	}
	return rotated
}

func (f *file) close() {
	if f.handle != os.Stderr && f.handle != os.Stdout {
		_, _ = f.handle.Sync(), f.handle.Close() // a pipe cannot be synced, and a nil handle only returns errors
	}
	f.handle = nil
	f.regular = nil
}
