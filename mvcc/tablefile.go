package mvcc

import (
	"bufio"
	"cmp"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableFile buffers an sstable that is being written. Pebble makes one or two unaligned writes for
// each block, which cost the kernel several times as much as large ones. After a failed write, all
// further writes and syncs fail, so an incomplete table is never taken for a durable one.
type tableFile struct {
	vfs.File
	buffer *bufio.Writer
}

// tablePieceBytes takes about a tenth of a millisecond to write, so pacing stays fine enough.
const tablePieceBytes = 256 << 10

// bufferTable wraps a newly created file in a tableFile if it is an sstable on a real filesystem.
func bufferTable(f vfs.File, name string) vfs.File {
	if !strings.HasSuffix(name, ".sst") || f.Fd() == vfs.InvalidFd {
		return f
	}
	return tableFile{f, bufio.NewWriterSize(f, tablePieceBytes)}
}

func (f tableFile) Write(p []byte) (int, error) { return f.buffer.Write(p) }

// Sync writes out the buffer and syncs the file.
func (f tableFile) Sync() error {
	if err := f.buffer.Flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncData is like Sync.
func (f tableFile) SyncData() error {
	if err := f.buffer.Flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

// SyncTo starts writing a prefix of the file to disk. It never reports a full sync, which would let
// Pebble count buffered bytes as durable.
func (f tableFile) SyncTo(length int64) (fullSync bool, err error) {
	_, err = f.File.SyncTo(length)
	return false, err
}

// Close writes out the buffer and closes the file.
func (f tableFile) Close() error {
	flushed := f.buffer.Flush()
	return cmp.Or(flushed, f.File.Close())
}
