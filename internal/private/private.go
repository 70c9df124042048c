// Package private takes the access to existing files away from other local users.
//
// Its functions ignore errors. A process cannot change the mode of a mount point that belongs to
// another user, and some file systems have no modes. The files that kvd creates there are private in
// any case.
package private

import (
	"io/fs"
	"os"
	"path/filepath"
)

const (
	notOwner fs.FileMode = 0o077
	world    fs.FileMode = 0o007
)

// Restrict removes all permissions but the owner's from a file or a directory. It follows a symbolic
// link. It leaves alone devices, pipes, and directories such as /tmp that exist to be shared.
func Restrict(path string) { restrictIf(path, notOwner) }

// RestrictTree is like Restrict, but includes the contents of a directory. It follows no symbolic link
// among those.
func RestrictTree(path string) {
	Restrict(path)
	entries, _ := os.ReadDir(path)
	for _, e := range entries {
		if e.IsDir() || e.Type().IsRegular() {
			RestrictTree(filepath.Join(path, e.Name()))
		}
	}
}

// RestrictLog is like Restrict, but keeps the mode of a log that is shared only with a group, which is
// how an operator admits a log collector.
func RestrictLog(path string) { restrictIf(path, world) }

func restrictIf(path string, open fs.FileMode) {
	info, err := os.Stat(path)
	if err != nil {
		return
	}
	if mode := info.Mode(); (mode.IsRegular() || mode.IsDir()) && mode&fs.ModeSticky == 0 && mode&open != 0 {
		_ = os.Chmod(path, mode&^notOwner)
	}
}
