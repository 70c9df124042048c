package main

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// writeBack flushes all dirty pages to disk.
func writeBack() { syscall.Sync() }

// evict removes the clean pages of a file from the page cache.
func evict(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
