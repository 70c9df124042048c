package durable

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Option changes how WriteFile writes.
type Option int

const (
	// Concurrent allows several writers of one path. Each gets a temporary file PATH.DIGITS.tmp, which
	// stays if its process is killed. A single writer uses PATH.new, which its next write reuses.
	Concurrent Option = iota
	// Exclusive fails with fs.ErrExist instead of replacing a file.
	Exclusive
	// Public lets everybody read the file, instead of only its owner.
	Public
	// Unsynced is for caches, whose content may be lost or damaged in a power failure.
	Unsynced
)

// WriteFile writes a file atomically: readers, also after a crash, find either its old or its new
// content. It syncs a temporary file, gives that the final name, and then syncs the directory.
func WriteFile(path string, content []byte, options ...Option) error {
	f, err := createTemporary(path, slices.Contains(options, Concurrent))
	if err != nil {
		return err
	}
	synced := !slices.Contains(options, Unsynced)
	_, err = f.Write(content)
	if err == nil && slices.Contains(options, Public) {
		err = f.Chmod(0o644)
	}
	if err == nil && synced {
		err = f.Sync()
	}
	err = cmp.Or(err, f.Close())
	rename := os.Rename
	if slices.Contains(options, Exclusive) {
		rename = renameExclusive
	}
	if err == nil {
		err = rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error is the one to report
		return err
	}
	if !synced {
		return nil
	}
	return SyncDir(filepath.Dir(path))
}

func createTemporary(path string, unique bool) (*os.File, error) {
	if unique {
		return os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	}
	return os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

// renameExclusive gives a file a name that does not exist yet. On a file system without hard links,
// such as FAT, the check and the rename are separate steps.
func renameExclusive(from, to string) error {
	err := os.Link(from, to)
	if err == nil {
		_ = os.Remove(from) // the file is complete under its new name
		return nil
	}
	if errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := os.Lstat(to); err == nil {
		return fs.ErrExist
	}
	return os.Rename(from, to)
}
