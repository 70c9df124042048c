package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
)

// Names of the entries in a data directory (rule S8).
const (
	StoreName    = "store"
	lockName     = "lock"
	LogDirName   = "log"
	StateDirName = "state"
	ProbeName    = "probe"
)

// Store is the content of the file DATA/store. storecodec.go defines its layout.
type Store = lifecycle.Store

// Dir is an open, locked data directory. It is safe for concurrent use.
type Dir struct {
	Witness Witness

	path  string
	lock  lock
	fresh bool // this process created the store

	updating sync.Mutex // serializes writes of the store file

	mu    sync.Mutex // guards store, and is never held during I/O
	store Store
}

// SupportDefault is the support duration of a new store if Options.Support is zero: how long a
// node's promise not to elect other leaders lasts.
const SupportDefault = 600 * time.Millisecond

// Options configures Open.
type Options struct {
	// Path names the data directory, which is created if it does not exist.
	Path string
	// Support is how long a node's promise not to elect other leaders lasts. An existing store must
	// have the same value. Zero accepts any stored value, and selects SupportDefault for a new
	// store.
	Support time.Duration
}

// Open locks a data directory and reads its store file. In an empty directory it creates a store
// that belongs to no cluster.
func Open(o Options) (*Dir, error) {
	path := o.Path
	if err := durable.MkdirAll(path, 0o700); err != nil {
		return nil, kv.Errorf(kv.Invalid, "cannot create the data directory %s: %v; choose another with --data",
			path, err)
	}
	lock, err := lockDirectory(path)
	if err != nil {
		return nil, err
	}
	restrict(path)
	d := &Dir{path: path, lock: lock, Witness: Witness{path: filepath.Join(path, WitnessName)}}
	if err := d.load(o.Support); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// InCluster reports whether the directory at path has a store that belongs to a cluster or is
// founding one. An unreadable store counts, and Open reports the error.
func InCluster(path string) bool {
	raw, err := os.ReadFile(filepath.Join(path, StoreName))
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	s, err := decodeStore(raw)
	return err != nil || s.Cluster != 0
}

func (d *Dir) load(support time.Duration) error {
	raw, err := os.ReadFile(d.File(StoreName))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return d.create(support)
	case err != nil:
		return kv.Errorf(kv.Internal, "cannot read %s: %v", d.File(StoreName), err)
	}
	s, err := decodeStore(raw)
	if err != nil {
		e := kv.AsError(err)
		return kv.Errorf(e.Kind, "the file %s %s", d.File(StoreName), e.Quote())
	}
	if s.Formatted {
		if err := d.checkComplete(); err != nil {
			return err
		}
	}
	if support != 0 && support != s.Support {
		return kv.Errorf(kv.Invalid,
			"the data directory %s belongs to a cluster with a support duration of %s, but %s is configured; remove support-duration from the configuration",
			d.path, s.Support, support)
	}
	d.store = s
	if !s.Formatted { // a witness file can only be left over from another store
		return nil
	}
	return d.Witness.load()
}

// checkComplete verifies that the log and the engine's files exist. Either directory may be on a
// separate disk that is not mounted.
func (d *Dir) checkComplete() error {
	if found, err := wal.Exists(wal.OSFS{}, d.File(LogDirName)); err != nil || !found {
		return lostError(d, "log", LogDirName, err)
	}
	if held, err := firstEntry(d.File(StateDirName)); err != nil || held == "" {
		return lostError(d, "state", StateDirName, err)
	}
	return nil
}

func lostError(d *Dir, what, name string, err error) error {
	why := "it contains no kvd files"
	if err != nil {
		why = err.Error()
	}
	return kv.Errorf(kv.Corruption,
		"the data directory %s has lost its %s (%s: %s); if that is on a separate disk, mount it; if the data is gone, the node cannot rejoin safely: start it with an empty directory, and it joins as a new node",
		d.path, what, d.File(name), why)
}

func (d *Dir) create(support time.Duration) error {
	for _, name := range []string{LogDirName, StateDirName} {
		held, err := firstEntry(d.File(name))
		if err != nil {
			return kv.Errorf(kv.Invalid,
				"cannot read the directory %s: %v; give this user read access, or choose another directory with --data", d.File(name), err)
		}
		if held != "" {
			return kv.Errorf(kv.Corruption,
				"the data directory %s contains %s but no file %s, so its owner cannot be identified; restore that file, or start with an empty directory to join as a new node",
				d.path, filepath.Join(d.File(name), held), StoreName)
		}
	}
	if err := d.checkNotEtcd(); err != nil {
		return err
	}
	if support == 0 {
		support = SupportDefault
	}
	d.fresh = true
	return d.Update(func(s *Store) { *s = Store{StoreID: RandomID(), Nonce: RandomID(), Support: support} })
}

// checkNotEtcd refuses to create a store in a data directory of etcd or of kvd etcd. Clients would
// take the empty store for their data.
func (d *Dir) checkNotEtcd() error {
	for _, name := range []string{"member/snap", "member/wal", "kvd/" + StoreName} {
		if _, err := os.Lstat(d.File(name)); err == nil {
			return kv.Errorf(kv.Invalid,
				"%s is a data directory of etcd or of kvd etcd, because it contains %s; run kvd etcd with etcd's flags to serve its data, or choose another directory with --data", d.path, name)
		}
	}
	return nil
}

// RandomID returns a random nonzero number.
func RandomID() uint64 {
	for {
		if id := rand.Uint64(); id != 0 {
			return id
		}
	}
}

// Current returns a shallow copy of the store as last persisted. It does not wait for an update in
// progress, so that health checks and peers get responses while the disk hangs.
func (d *Dir) Current() *Store {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.store
	return &s
}

// Update applies change to the store and returns once the result is durable.
func (d *Dir) Update(change func(*Store)) error {
	d.updating.Lock()
	defer d.updating.Unlock()
	s := d.Current()
	change(s)
	encoded := encodeStore(s)
	if bytes.Equal(encoded, encodeStore(d.Current())) {
		return nil
	}
	if err := durable.WriteFile(d.File(StoreName), encoded); err != nil {
		return kv.Errorf(kv.Internal, "cannot write %s: %v; free some space or repair the disk, then restart",
			d.File(StoreName), err)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.store = *s
	return nil
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// Fresh reports whether Open created the store.
func (d *Dir) Fresh() bool { return d.fresh }

// File returns the path of an entry in the directory.
func (d *Dir) File(name string) string { return filepath.Join(d.path, name) }

// PlaceCheck returns a function that fails once the directory, its log or its state has been deleted,
// moved or replaced, or its store file is missing or overwritten. Writes to open files would still
// succeed, but a restart would not find them. Other errors are left to the reads and writes that
// meet them.
func (d *Dir) PlaceCheck() func() error {
	paths := []string{d.File(""), d.File(LogDirName), d.File(StateDirName), d.File(StoreName)}
	before := map[string]fs.FileInfo{}
	for _, path := range paths[:3] { // every update replaces the store file
		before[path], _ = os.Stat(path)
	}
	return func() error {
		for _, path := range paths {
			now, err := os.Stat(path)
			if errors.Is(err, fs.ErrNotExist) || err == nil && before[path] != nil && !os.SameFile(before[path], now) {
				return takenError(path)
			}
		}
		return d.checkStoreFile()
	}
}

// checkStoreFile fails if the store file was overwritten with that of another store or an earlier run.
func (d *Dir) checkStoreFile() error {
	want := d.Current() // before the read, because an update may follow
	raw, err := os.ReadFile(d.File(StoreName))
	if err != nil {
		return nil
	}
	if s, err := decodeStore(raw); err != nil || s.Nonce != want.Nonce || s.Incarnation < want.Incarnation {
		return takenError(d.File(StoreName))
	}
	return nil
}

// Close releases the lock.
func (d *Dir) Close() { d.lock.release() }

// firstEntry returns the name of the first entry in dir, ignoring those that file systems and tools
// create, such as lost+found. It returns "" if there is none or dir does not exist.
func firstEntry(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	for _, e := range entries {
		if !kv.Litter(e.Name()) {
			return e.Name(), nil
		}
	}
	return "", nil
}
