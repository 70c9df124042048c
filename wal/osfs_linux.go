package wal

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Sync is fdatasync: the segments do not change size, so their metadata can wait.
func (f osFile) Sync() error { return retryEINTR(func() error { return unix.Fdatasync(int(f.Fd())) }) }

// Allocate makes the file so long, with blocks of its own that read as zeros.
func (f osFile) Allocate(size int64) error {
	return retryEINTR(func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
}

// WriteBack waits for the write-back that is in progress and starts that of all dirty pages. It
// makes nothing durable, but it reports write errors in place of the next Sync.
func (f osFile) WriteBack() error {
	err := retryEINTR(func() error {
		return unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	})
	if err == unix.ENOSYS || err == unix.EPERM || err == unix.EOPNOTSUPP { // some sandboxes lack the call
		return nil
	}
	return err
}

// Evict drops the clean pages of the file from the page cache.
func (f osFile) Evict() error {
	return retryEINTR(func() error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
}

func retryEINTR(call func() error) error {
	for {
		if err := call(); err != syscall.EINTR {
			return err
		}
	}
}
