package mvcc

import (
	"errors"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// blobFile is a blob file that is being written. It reserves its space ahead, for two reasons. Pebble panics if the disk is full when it
// finishes such a file (v2.1.7, blob.FileWriter.Close aborts what it has finished), so that must show in an earlier write. And what
// has its space can wait for more: Pebble writes a value or two at a time, which costs the kernel several times as much as large pieces.
//
// Whole pieces go past the page cache. Filling it was a third of a node's work under long values, and let flushes fall behind.
// The price is that the first read of such a value comes from the disk.
type blobFile struct {
	vfs.File
	health   *health
	buffer   []byte
	size     int64 // with the buffer
	reserved int64
	direct   bool // the filesystem has not refused direct writes
}

const (
	blobPieceBytes = 1 << 20
	// blobTailBytes is the size of Pebble's own buffer. A shorter write is the last one.
	blobTailBytes = 4 << 10
)

// reserving makes a blobFile of a new file, where space can be reserved.
func newBlobFile(f vfs.File, h *health) (vfs.File, error) {
	if runtime.GOOS != "linux" || f.Fd() == vfs.InvalidFd {
		return f, nil
	}
	b := &blobFile{File: f, health: h, direct: true}
	switch err := b.reserve(blobTailBytes); {
	case noSpace(err):
		_ = f.Close() // its error says less
		return nil, err
	case err != nil: // the filesystem cannot
		return f, nil
	}
	b.buffer = make([]byte, 0, blobPieceBytes)
	return b, nil
}

// reserve takes more than is needed, up to a piece: what is not used stays with the file.
func (f *blobFile) reserve(end int64) error {
	if end <= f.reserved {
		return nil
	}
	end += min(f.size, blobPieceBytes)
	if err := f.Preallocate(f.reserved, end-f.reserved); err != nil {
		return err
	}
	f.reserved = end
	return nil
}

func (f *blobFile) Write(p []byte) (n int, err error) {
	end := f.size + int64(len(p))
	if len(p) >= blobTailBytes {
		end += blobTailBytes
	}
	for err = f.reserve(end); n < len(p) && err == nil; {
		m := min(len(p)-n, blobPieceBytes-len(f.buffer))
		f.buffer = append(f.buffer, p[n:n+m]...)
		if n, f.size = n+m, f.size+int64(m); len(f.buffer) == blobPieceBytes {
			err = f.flush()
		}
	}
	return n, err
}

// flush waits for space if a filesystem does not keep what it has reserved.
func (f *blobFile) flush() error {
	rest := f.buffer
	f.buffer = f.buffer[:0]
	if f.direct && len(rest) == blobPieceBytes {
		n, err := f.writeDirect(rest)
		if rest = rest[n:]; err != nil || len(rest) == 0 {
			return err
		}
		f.direct = false
	}
	_, err := fullDiskFile{f.File, f.health}.Write(rest)
	return err
}

// writeDirect writes as much as the filesystem takes past the page cache. It may want memory and offset aligned otherwise, or have no space.
func (f *blobFile) writeDirect(piece []byte) (int, error) {
	if setDirect(f.Fd(), true) != nil {
		return 0, nil
	}
	n, err := f.File.Write(piece)
	if err != nil && !noSpace(err) && !errors.Is(err, syscall.EINVAL) {
		return n, err
	}
	return n, setDirect(f.Fd(), false)
}

// Sync is how a file is finished: what is closed without is thrown away.
func (f *blobFile) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *blobFile) SyncData() error { return f.Sync() }
