package wal

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Sync calls fdatasync. Segments do not change size, so their metadata need not be synced.
func (f osFile) Sync() error { return retryEINTR(func() error { return unix.Fdatasync(int(f.Fd())) }) }

// Allocate makes the first size bytes of the file allocated blocks that read as zeros.
func (f osFile) Allocate(size int64) error {
	mode := uint32(unix.FALLOC_FL_ZERO_RANGE)
	if n, err := f.Size(); err == nil && n == 0 {
		mode = 0 // more filesystems support this
	}
	return retryEINTR(func() error { return unix.Fallocate(int(f.Fd()), mode, 0, size) })
}

// WriteBack waits for any writeback in progress and then starts writeback of all dirty pages. It
// makes nothing durable, but it reports write errors that the next Sync would otherwise report.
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

// uncached returns a view of f that reads and writes past the page cache where it can. That saves
// the CPU time of filling the cache. Nothing else may use f during a read or write.
func uncached(f File) File {
	if own, ok := f.(osFile); ok {
		return directFile{own}
	}
	return f
}

type directFile struct{ osFile }

func (f directFile) ReadAt(p []byte, off int64) (int, error) {
	return f.transfer(f.osFile.ReadAt, p, off)
}

func (f directFile) WriteAt(p []byte, off int64) (int, error) {
	return f.transfer(f.osFile.WriteAt, p, off)
}

// transfer tries direct I/O first. That fails unless the filesystem supports it and the transfer is
// aligned, and an ordinary one then decides whether there is an error.
func (f directFile) transfer(do func([]byte, int64) (int, error), p []byte, off int64) (int, error) {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if err == nil {
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags|unix.O_DIRECT)
	}
	if err == nil {
		n, _ := do(p, off)
		if _, err := unix.FcntlInt(f.Fd(), unix.F_SETFL, flags); err != nil || n == len(p) {
			return n, err
		}
	}
	return do(p, off)
}

func retryEINTR(call func() error) error {
	for {
		if err := call(); err != syscall.EINTR {
			return err
		}
	}
}
