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
