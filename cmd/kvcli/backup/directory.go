package backup

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/kv"
)

// lockDirectory creates a directory and locks it against other backups until the returned file is
// closed or the process exits.
func lockDirectory(dir string) (*os.File, error) {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	// Ignore other errors, so that backups work on file systems without locks.
	if errors.Is(syscall.Flock(int(d.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		_ = d.Close()
		return nil, kv.Errorf(kv.Exists, "another backup is being written to %s: wait for it to finish", dir)
	}
	return d, nil
}

// checkEmpty returns an error if dir contains anything other than lost+found and a partially
// written plan.
func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.Name() != "lost+found" && e.Name() != planName+partial {
			return kv.Errorf(kv.Exists, "%s is not empty (it contains %q): specify a new or empty directory", dir, e.Name())
		}
	}
	return err
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

func createPartial(path string) (*os.File, error) {
	return os.OpenFile(path+partial, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

// publish syncs and closes a file from createPartial, and then renames it to path.
func publish(f *os.File, path string) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// ownName matches the names of files that an unfinished backup may leave behind.
var ownName = regexp.MustCompile(`^(plan\.json|[0-9a-f]{8}-\d{6,}-\d{6,}\.kvb)(\.tmp)?$`)

// strays returns the directory entries that are not part of the backup.
func (m *manifest) strays() (names []string, err error) {
	known := map[string]bool{manifestName: true, "lost+found": true}
	for _, k := range m.Keyspaces {
		for i := range k.Files {
			known[k.fileName(&k.Files[i])] = true
		}
	}
	entries, err := os.ReadDir(m.dir)
	for _, e := range entries {
		if !known[e.Name()] {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// checkSizes checks that every file of the backup exists with the recorded size. An incremental
// backup uses it as a cheap check of its base.
func (m *manifest) checkSizes() error {
	for _, k := range m.Keyspaces {
		for i := range k.Files {
			path := layer{k, m}.path(&k.Files[i])
			if info, err := os.Stat(path); err != nil || info.Size() != k.Files[i].Bytes {
				return damaged(path, "is missing or has changed size: take a full backup, without --since")
			}
		}
	}
	return nil
}

// complete writes the manifest, and removes the plan and any leftovers of earlier runs.
func (m *manifest) complete(dir *os.File) error {
	if err := dir.Sync(); err != nil { // make the data files' names durable first
		return err
	}
	if err := errors.Join(m.write(manifestName), dir.Sync()); err != nil {
		return err
	}
	strays, err := m.strays()
	for _, name := range strays {
		if ownName.MatchString(name) {
			err = errors.Join(err, os.Remove(filepath.Join(m.dir, name)))
		}
	}
	return err
}

// realPath returns the absolute path of dir with symbolic links resolved, so that ".." can be
// resolved lexically.
func realPath(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(dir)
}
