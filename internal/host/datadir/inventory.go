package datadir

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// checkFilesMax is the number of files that one Check examines, which takes a few milliseconds.
const checkFilesMax = 1024

// checkFilesFew is the number of files that one CheckFew examines.
const checkFilesFew = 64

// Inventory lists the files that the next start will need (rule S8). Reads and writes of an open file
// succeed after its deletion, so only its name can tell. The zero value is empty.
type Inventory struct {
	mu    sync.Mutex
	files map[string]fs.FileInfo

	unchecked []string // the rest of the current pass; used only by check
}

// Track adds a file after it was created, or drops it before it is renamed or removed. It is safe for
// concurrent use.
func (v *Inventory) Track(path string, needed bool) {
	var info fs.FileInfo
	if needed {
		info, _ = os.Stat(path) // the file's user meets any error too
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.files == nil {
		v.files = map[string]fs.FileInfo{}
	}
	if info == nil {
		delete(v.files, path)
	} else {
		v.files[path] = info
	}
}

func (v *Inventory) lookUp(path string) fs.FileInfo {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.files[path]
}

// refresh records a file's new size, unless Track was called for it since before was looked up.
func (v *Inventory) refresh(path string, before, now fs.FileInfo) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.files[path] == before {
		v.files[path] = now
	}
}

// Check examines the next checkFilesMax files. It fails if one is gone, is another file, or is shorter
// than when it was last seen: neither the log nor the engine shortens a file. Repeated calls cover
// all files, and must not overlap.
//
// Some FUSE and CIFS mounts renumber the inodes of closed files, which Check takes for a replacement.
// That loses nothing, because the node exits and starts again on the same files. Accepting a file of
// the same size instead could lose writes: segments are preallocated, so a stale copy has that size.
func (v *Inventory) Check() error { return v.check(checkFilesMax) }

// CheckFew is Check for an idle node, whose CPU time must not grow with its data.
func (v *Inventory) CheckFew() error { return v.check(checkFilesFew) }

func (v *Inventory) check(files int) error {
	if len(v.unchecked) == 0 {
		v.mu.Lock()
		v.unchecked = slices.Collect(maps.Keys(v.files))
		v.mu.Unlock()
	}
	batch := v.unchecked[:min(len(v.unchecked), files)]
	v.unchecked = v.unchecked[len(batch):]
	for _, path := range batch {
		before := v.lookUp(path)
		if before == nil {
			continue
		}
		now, err := os.Stat(path)
		lost := errors.Is(err, fs.ErrNotExist) ||
			err == nil && (!os.SameFile(before, now) || now.Size() < before.Size())
		if lost && v.lookUp(path) == before { // otherwise the node has just removed the file itself
			if err == nil && now.Size() >= before.Size() {
				return kv.Errorf(kv.Denied,
					"%s; if nothing touched it, the filesystem renumbers inodes, so move the directory to a local one",
					kv.AsError(takenError(path)).Quote())
			}
			return takenError(path)
		}
		if err == nil && now.Size() > before.Size() {
			v.refresh(path, before, now)
		}
	}
	return nil
}

func takenError(path string) error {
	return kv.Errorf(kv.Denied,
		"%s was deleted, moved or replaced while the node was running; put it back, or start with an empty directory to join as a new node", path)
}

// LogFS adds the segments in a log's directory, and returns a filesystem that keeps them current. The
// log's other files, such as the reserve, hold no records.
func (v *Inventory) LogFS(dir string) wal.FS {
	l := logFS{inventory: v}
	names, _ := l.List(dir) // opening the log reports the error
	for _, name := range names {
		l.track(filepath.Join(dir, name), true)
	}
	return l
}

// logFS need not track Create, because a segment gets its name by a rename.
type logFS struct {
	wal.OSFS
	inventory *Inventory
}

var segmentName = regexp.MustCompile(`^[0-9a-f]{16}\.log$`)

func (l logFS) track(path string, needed bool) {
	if segmentName.MatchString(filepath.Base(path)) {
		l.inventory.Track(path, needed)
	}
}

// Open implements wal.FS. It adds the segment again, because an overlay filesystem copies a file when
// it is first opened for writing, and the copy may have another inode.
func (l logFS) Open(path string) (wal.File, error) {
	f, err := l.OSFS.Open(path)
	if err == nil {
		l.track(path, true)
	}
	return f, err
}

// Rename implements wal.FS.
func (l logFS) Rename(from, to string) error {
	l.track(from, false)
	l.track(to, false)
	err := l.OSFS.Rename(from, to)
	l.track(to, err == nil)
	return err
}

// Remove implements wal.FS.
func (l logFS) Remove(path string) error {
	l.track(path, false)
	return l.OSFS.Remove(path)
}
