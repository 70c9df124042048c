package mvcc

import (
	"errors"
	"runtime"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// blobFile wraps a blob file that is being written and preallocates its space, for two reasons:
//   - Pebble panics if the disk fills up while it finishes a blob file (v2.1.7:
//     blob.FileWriter.Close aborts a file that it has already finished). Preallocation makes an
//     earlier write fail instead.
//   - Data whose space is reserved can be buffered. Pebble writes one or two values at a time,
//     which costs the kernel several times as much as large writes.
//
// Full buffers are written with direct I/O. With large values, filling the page cache took a third
// of a node's work and made flushes fall behind. The cost is that the first read of such a value
// goes to disk.
type blobFile struct {
	vfs.File
	health   *health
	buffer   []byte
	size     int64 // file size, including buffered bytes
	reserved int64
	direct   bool // cleared if the filesystem rejects direct I/O
}

const (
	blobPieceBytes = 1 << 20
	// blobTailBytes is the size of Pebble's own write buffer, so only Pebble's last write to a file
	// can be shorter. Each earlier write preallocates this many extra bytes for that last one.
	blobTailBytes = 4 << 10
)

// newBlobFile wraps a newly created file in a blobFile. It returns f unchanged if preallocation is
// not supported.
func newBlobFile(f vfs.File, h *health) (vfs.File, error) {
	if runtime.GOOS != "linux" || f.Fd() == vfs.InvalidFd {
		return f, nil
	}
	b := &blobFile{File: f, health: h, direct: true}
	switch err := b.reserve(blobTailBytes); {
	case noSpace(err):
		_ = f.Close() // the preallocation error matters more than that of Close
		return nil, err
	case err != nil: // preallocation is not supported
		return f, nil
	}
	b.buffer = make([]byte, 0, blobPieceBytes)
	return b, nil
}

// reserve preallocates the file up to end, plus at most blobPieceBytes more. Unused space stays
// allocated to the file.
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
	err = f.reserve(end)
	for n < len(p) && err == nil {
		m := min(len(p)-n, blobPieceBytes-len(f.buffer))
		f.buffer = append(f.buffer, p[n:n+m]...)
		n += m
		f.size += int64(m)
		if len(f.buffer) == blobPieceBytes {
			err = f.flush()
		}
	}
	return n, err
}

// flush writes out the buffer. If the filesystem does not honor the preallocation, flush waits for
// free space.
func (f *blobFile) flush() error {
	rest := f.buffer
	f.buffer = f.buffer[:0]
	if f.direct && len(rest) == blobPieceBytes {
		n, err := f.writeDirect(rest)
		rest = rest[n:]
		if err != nil || len(rest) == 0 {
			return err
		}
		f.direct = false
	}
	_, err := fullDiskFile{f.File, f.health}.Write(rest)
	return err
}

// writeDirect writes as much of piece as possible with direct I/O. It returns a short count without
// an error if the filesystem requires a different alignment or is full.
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

// Sync writes out the buffer and syncs the file. Closing the file without a Sync discards buffered
// data.
func (f *blobFile) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

func (f *blobFile) SyncData() error { return f.Sync() }
