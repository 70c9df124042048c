package datadir

import (
	"path/filepath"

	"github.com/kvd-db/kvd/internal/private"
)

// entryNames lists the entries that any release may have created in a data directory.
var entryNames = []string{
	StoreName, lockName, LogDirName, StateDirName, ProbeName, WitnessName,
	"etcd-move", "etcd-peers", "joining", "last-known", "names", "recovered.plan", "recovering.plan", "upkeep",
}

// restrict makes a data directory and kvd's entries in it private. Earlier releases, and tools that copy
// a directory, leave them readable. The log and the state may be on other disks, which the directory's
// own mode does not protect. Other entries keep their modes, because they may be the user's own.
func restrict(path string) {
	private.Restrict(path)
	for _, name := range entryNames {
		private.RestrictTree(filepath.Join(path, name))
		private.Restrict(filepath.Join(path, name+".new"))
	}
}
