package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// rotate renames the file and its predecessors, and creates an empty successor. The oldest file is
// deleted only after all of that has succeeded, and a failure restores the names.
func (f *file) rotate(current fs.FileInfo) error {
	free := 1
	for free < filesKept && exists(f.name(free)) {
		free++
	}
	for age := free; age > 0; age-- {
		if err := os.Rename(f.name(age-1), f.name(age)); err != nil {
			return errors.Join(err, f.moveBack(age+1, free))
		}
	}
	if err := createLike(f.path, current); err != nil {
		return errors.Join(err, f.moveBack(1, free))
	}
	_ = os.Remove(f.name(filesKept)) // it need not exist, and the next rotation replaces it
	return nil
}

// moveBack undoes the renames that gave files the ages from first to last. It stops at a failure,
// because the next rename would overwrite a file.
func (f *file) moveBack(first, last int) error {
	for age := first; age <= last; age++ {
		if err := os.Rename(f.name(age), f.name(age-1)); err != nil {
			return err
		}
	}
	return nil
}

func (f *file) name(age int) string {
	switch age {
	case 0:
		return f.path
	case filesKept:
		return f.path + ".expired" // PATH.8 could belong to another program that rotates the log
	}
	return fmt.Sprintf("%s.%d", f.path, age)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// createLike creates an empty file with the mode and the owner of another, unless the path exists.
func createLike(path string, model fs.FileInfo) error {
	created, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer created.Close()
	if err = copyAccess(created, model); err != nil {
		_ = os.Remove(path) // the error above says more
	}
	return err
}

// copyAccess changes only what differs, because some filesystems refuse all such changes.
func copyAccess(to *os.File, model fs.FileInfo) error {
	info, err := to.Stat()
	if err != nil {
		return err
	}
	mode := model.Mode().Perm()
	got, want := info.Sys().(*syscall.Stat_t), model.Sys().(*syscall.Stat_t)
	if got.Gid != want.Gid {
		// Another group must not inherit rights that only this one has. A failure is harmless if
		// the mode grants the group nothing beyond what it grants to everybody.
		if err := to.Chown(-1, int(want.Gid)); err != nil && mode>>3&^mode&0o7 != 0 {
			return err
		}
	}
	if info.Mode().Perm() != mode {
		if err := to.Chmod(mode); err != nil {
			return err
		}
	}
	if got.Uid != want.Uid {
		_ = to.Chown(int(want.Uid), -1) // only a privileged process can give a file away
	}
	return nil
}
