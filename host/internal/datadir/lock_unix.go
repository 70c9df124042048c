//go:build unix

package datadir

import (
	"errors"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/kv"
)

// lockDirectory acquires the lock file of a data directory and writes the process ID to it. The
// operating system releases the lock when the process exits, even after a crash.
func lockDirectory(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot open the lock file %s: %v; give this user write access, or choose another directory with --data", path, err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		owner, _ := io.ReadAll(io.LimitReader(f, 32))
		_ = f.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, kv.Errorf(kv.Internal, "cannot lock %s: %v; use a local file system", path, err)
		}
		return nil, kv.Errorf(kv.Unavailable, "the data directory locked by %s is in use by process %s; stop that process, or choose another directory with --data", path, strings.TrimSpace(string(owner)))
	}
	if err := f.Truncate(0); err == nil {
		_, _ = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	return f, nil
}

// unlockDirectory releases the lock. Closing the file would not suffice, because a child process
// shares the lock from its fork until it executes its program.
func unlockDirectory(f *os.File) {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // fails only if the file is already closed
	_ = f.Close()
}
