package wal

import (
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/kvd-db/kvd/kv"
)

// MemFS is an in-memory filesystem that tracks synced and unsynced data separately and can simulate
// crashes. It is deterministic: the same calls, with the same random source for Crash, produce the
// same contents. It is safe for concurrent use.
//
// MemFS models the worst behavior of a real filesystem. Any sectors of an unsynced write may
// survive a crash, a failed sync leaves data in the page cache that the device does not have, and
// directory entries are durable only after SyncDir.
type MemFS struct {
	mu      sync.Mutex
	names   map[string]*memNode // directory entries visible to the running process
	durable map[string]*memNode // directory entries that survive a crash
	dirOps  []dirOp             // unsynced directory changes, in order
	life    int                 // crash count; a crash invalidates all open files
	faults  memFaults
	// OnOp, if set, is called without locks held after each modification. Tests use it to clone the
	// filesystem. It must be set before the first use.
	OnOp func(op Op)
}

// Op describes one modification of a MemFS.
type Op struct {
	Kind string // "create", "write", "sync", "rename", "remove" or "syncdir"
	Path string
}

// memNode is the content of a file, like an inode.
type memNode struct {
	view    []byte     // content in the page cache, which reads return
	disk    []byte     // content on the device
	pending []memWrite // unsynced writes, in order; a failed sync discards them
}

type memWrite struct {
	off  int64
	data []byte
}

// dirOp is an atomic change of directory entries. A change with a nil node removes the entry.
type dirOp struct {
	dir     string
	changes []nameChange
}

type nameChange struct {
	path string
	node *memNode
}

// memFaults holds the injected faults.
type memFaults struct {
	capacity  int64 // limit on the total size of all files; 0 means none
	syncs     int   // the nth sync from now fails; 0 means none
	writes    int   // the nth write from now fails
	writeErr  error
	writeKeep int // bytes that the failing write still writes
}

var _ FS = (*MemFS)(nil)

// NewMemFS returns an empty filesystem.
func NewMemFS() *MemFS {
	return &MemFS{names: map[string]*memNode{}, durable: map[string]*memNode{}}
}

func (m *MemFS) done(kind, path string) {
	if m.OnOp != nil {
		m.OnOp(Op{Kind: kind, Path: path})
	}
}

func notExist(op, path string) error { return &fs.PathError{Op: op, Path: path, Err: fs.ErrNotExist} }

// Create creates a file, or truncates it if it exists.
func (m *MemFS) Create(path string) (File, error) {
	path = filepath.Clean(path)
	m.mu.Lock()
	n := &memNode{}
	m.rename(path, nameChange{path, n})
	f := &memFile{fs: m, node: n, path: path, life: m.life}
	m.mu.Unlock()
	m.done("create", path)
	return f, nil
}

// Open opens a file for reading and writing.
func (m *MemFS) Open(path string) (File, error) {
	path = filepath.Clean(path)
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.names[path]
	if n == nil {
		return nil, notExist("open", path)
	}
	return &memFile{fs: m, node: n, path: path, life: m.life}, nil
}

// List returns the names of the files in a directory, sorted.
func (m *MemFS) List(dir string) ([]string, error) {
	dir = filepath.Clean(dir)
	m.mu.Lock()
	defer m.mu.Unlock()
	var names []string
	for p := range m.names {
		if filepath.Dir(p) == dir {
			names = append(names, filepath.Base(p))
		}
	}
	slices.Sort(names)
	return names, nil
}

// Rename renames a file, replacing any existing target.
func (m *MemFS) Rename(from, to string) error {
	from, to = filepath.Clean(from), filepath.Clean(to)
	m.mu.Lock()
	n := m.names[from]
	if n == nil {
		m.mu.Unlock()
		return notExist("rename", from)
	}
	m.rename(to, nameChange{from, nil}, nameChange{to, n})
	m.mu.Unlock()
	m.done("rename", to)
	return nil
}

// Remove removes a file.
func (m *MemFS) Remove(path string) error {
	path = filepath.Clean(path)
	m.mu.Lock()
	if m.names[path] == nil {
		m.mu.Unlock()
		return notExist("remove", path)
	}
	m.rename(path, nameChange{path, nil})
	m.mu.Unlock()
	m.done("remove", path)
	return nil
}

func (m *MemFS) rename(path string, changes ...nameChange) {
	op := dirOp{dir: filepath.Dir(path), changes: changes}
	op.apply(m.names)
	m.dirOps = append(m.dirOps, op)
}

func (op *dirOp) apply(names map[string]*memNode) {
	for _, c := range op.changes {
		if c.node == nil {
			delete(names, c.path)
		} else {
			names[c.path] = c.node
		}
	}
}

// SyncDir makes the entries of a directory durable.
func (m *MemFS) SyncDir(dir string) error {
	dir = filepath.Clean(dir)
	m.mu.Lock()
	if err := m.syncFault(); err != nil {
		m.mu.Unlock()
		return err
	}
	m.dirOps = slices.DeleteFunc(m.dirOps, func(op dirOp) bool {
		if op.dir != dir {
			return false
		}
		op.apply(m.durable)
		return true
	})
	m.mu.Unlock()
	m.done("syncdir", dir)
	return nil
}

// memFile is an open file. It becomes invalid after a crash.
type memFile struct {
	fs     *MemFS
	node   *memNode
	path   string
	life   int
	closed bool
}

func (f *memFile) alive() error {
	if f.closed || f.life != f.fs.life {
		return kv.Errorf(kv.Closed, "%s is closed", f.path)
	}
	return nil
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.alive(); err != nil {
		return 0, err
	}
	n := 0
	if off < int64(len(f.node.view)) {
		n = copy(p, f.node.view[off:])
	}
	if n < len(p) {
		return n, fmt.Errorf("reading %s past its end: %w", f.path, io.EOF)
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	if err := f.alive(); err != nil {
		f.fs.mu.Unlock()
		return 0, err
	}
	n, err := f.fs.room(f.node, p, off)
	if n > 0 {
		w := memWrite{off, slices.Clone(p[:n])}
		f.node.pending = append(f.node.pending, w)
		w.apply(&f.node.view)
	}
	f.fs.mu.Unlock()
	f.fs.done("write", f.path)
	return n, err
}

func (w *memWrite) apply(content *[]byte) {
	if end := int(w.off) + len(w.data); end > len(*content) {
		*content = append(*content, make([]byte, end-len(*content))...)
	}
	copy((*content)[w.off:], w.data)
}

// room returns how many bytes of a write succeed, and the injected error if the write fails.
func (m *MemFS) room(n *memNode, p []byte, off int64) (int, error) {
	if m.faults.writes > 0 {
		m.faults.writes--
		if m.faults.writes == 0 {
			return min(m.faults.writeKeep, len(p)), m.faults.writeErr
		}
	}
	grow := off + int64(len(p)) - int64(len(n.view))
	if m.faults.capacity == 0 || grow <= 0 {
		return len(p), nil
	}
	if free := m.faults.capacity - m.used(); grow > free {
		return max(0, len(p)-int(grow-max(0, free))), syscall.ENOSPC
	}
	return len(p), nil
}

func (m *MemFS) used() int64 {
	var sum int64
	for _, n := range m.names {
		sum += int64(len(n.view))
	}
	return sum
}

func (f *memFile) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return int64(len(f.node.view)), f.alive()
}

func (f *memFile) Sync() error {
	f.fs.mu.Lock()
	err := f.alive()
	if err == nil {
		err = f.fs.syncFault()
		if err == nil {
			for i := range f.node.pending {
				f.node.pending[i].apply(&f.node.disk)
			}
		}
		f.node.pending = nil // after a failed sync, the pages are marked clean but differ from the device
	}
	f.fs.mu.Unlock()
	f.fs.done("sync", f.path)
	return err
}

func (m *MemFS) syncFault() error {
	if m.faults.syncs > 0 {
		m.faults.syncs--
		if m.faults.syncs == 0 {
			return syscall.EIO
		}
	}
	return nil
}

// Evict resets the page cache to the device's content plus the pending writes.
func (f *memFile) Evict() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.alive(); err != nil {
		return err
	}
	f.node.view = slices.Clone(f.node.disk)
	for i := range f.node.pending {
		f.node.pending[i].apply(&f.node.view)
	}
	return nil
}

func (f *memFile) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	err := f.alive()
	f.closed = true
	return err
}
