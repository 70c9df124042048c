//go:build unix

package datadir

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/kv"
)

// lock keeps other nodes out of a data directory. The operating system releases it when the process
// exits, even after a crash. The directory itself is locked because a user may delete the lock file
// as stale. The file is the only lock in earlier releases, and where directories cannot be locked.
type lock struct{ file, dir *os.File }

// lockDirectory locks a data directory, and writes the process ID to its lock file.
func lockDirectory(dir string) (_ lock, err error) {
	var l lock
	defer func() {
		if err != nil {
			l.release()
		}
	}()
	path := filepath.Join(dir, lockName)
	if l.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return lock{}, kv.Errorf(kv.Invalid,
			"cannot open the lock file %s: %v; give this user write access, or choose another directory with --data", path, err)
	}
	if err := tryLock(l.file); errors.Is(err, unix.EWOULDBLOCK) {
		owner, _ := io.ReadAll(io.LimitReader(l.file, 32))
		return lock{}, kv.Errorf(kv.Unavailable,
			"the data directory locked by %s is in use by process %s; stop that process, or choose another directory with --data",
			path, strings.TrimSpace(string(owner)))
	} else if err != nil {
		return lock{}, kv.Errorf(kv.Internal, "cannot lock %s: %v; use a local file system", path, err)
	}
	if l.dir, err = os.Open(filepath.Dir(path)); err != nil {
		return lock{}, kv.Errorf(kv.Invalid,
			"cannot open the data directory %s: %v; give this user read access, or choose another directory with --data", dir, err)
	}
	// Other programs lock directories too, such as a wrapper that starts the node with flock(1).
	dirErr := tryLock(l.dir)
	if errors.Is(dirErr, unix.EWOULDBLOCK) && l.fileWasDeleted(dir) {
		return lock{}, kv.Errorf(kv.Unavailable,
			"the data directory %s is locked by another process, and its lock file was deleted; stop that process, or start once without the wrapper that locks it", dir)
	}
	if n, err := l.file.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0); err == nil {
		_ = l.file.Truncate(int64(n)) // afterwards, so that the file is never empty
	}
	return l, nil
}

// fileWasDeleted reports whether the directory has a store, but no process ID in its lock file.
func (l lock) fileWasDeleted(dir string) bool {
	_, storeErr := os.Stat(filepath.Join(dir, StoreName))
	info, err := l.file.Stat()
	return storeErr == nil && err == nil && info.Size() == 0
}

func tryLock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// release unlocks the directory. Closing the files would not suffice, because a child process shares
// their locks from its fork until it executes its program.
func (l lock) release() {
	for _, f := range []*os.File{l.dir, l.file} {
		if f != nil {
			_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // fails only if the file is already closed
			_ = f.Close()
		}
	}
}
