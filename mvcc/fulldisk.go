package mvcc

import (
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// fullDiskFS lets a store survive a full disk. Pebble tries a failed flush again at once, for as
// long as the disk is full: so new files are created slowly while that lasts. And Pebble ends the process if it cannot write
// a manifest, so writes to manifests wait for space.
type fullDiskFS struct {
	vfs.FS
	health *health
	pace   *pace
}

const fullRetryPause = 100 * time.Millisecond

// Create is called by flushes without any lock of Pebble's.
func (fs fullDiskFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	var f vfs.File
	if !fs.isManifest(name) {
		if fs.health.flushError() != nil && !fs.health.ending.Load() {
			time.Sleep(fullRetryPause)
		}
		err := fs.health.retryOnShortage(func() (err error) {
			f, err = fs.FS.Create(name, category)
			return err
		})
		if err == nil && isBlob(name) {
			if f, err = newBlobFile(f, fs.health); err != nil {
				_ = fs.Remove(name) // else the next start does
			}
		}
		if err != nil {
			return nil, err
		}
		return fs.pace.paced(f, category), nil
	}
	err := fs.health.retryWhileFull(func() (err error) {
		f, err = fs.FS.Create(name, category)
		return err
	})
	if err != nil {
		return nil, err
	}
	return fullDiskFile{f, fs.health}, nil
}

// isManifest reports whether a file is the list of tables, or says which list is in force.
func (fs fullDiskFS) isManifest(name string) bool {
	base := fs.PathBase(name)
	return strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

// Unwrap is the filesystem below.
func (fs fullDiskFS) Unwrap() vfs.FS { return fs.FS }

// fullDiskFile is a file whose writes wait for space.
type fullDiskFile struct {
	vfs.File
	health *health
}

func (f fullDiskFile) Write(p []byte) (n int, err error) {
	err = f.health.retryWhileFull(func() error {
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	return n, err
}

// retryWhileFull tries again for as long as the disk is full, which it reports by Options.Waits, or the process has too few descriptors.
// Until then no flush can end: each attempt counts as a failed flush, so that nobody waits for it, not even Close.
func (h *health) retryWhileFull(do func() error) error {
	var failed *kv.Error // nil: no attempt has
	defer func() { h.clearFailure(failed) }()
	for waits := false; ; time.Sleep(fullRetryPause) {
		err := do()
		full := noSpace(err)
		if full != waits && h.waits != nil {
			h.waits(full)
		}
		if waits = full; !full && !resourceShortage(err) {
			return err
		}
		if failed == nil {
			failed = kv.AsError(wrapError("writing the list of tables", err))
		}
		h.report(failed)
		h.flushFailed(failed)
		if h.ending.Load() {
			select {
			case h.stuck <- err:
			default:
			}
		}
	}
}

// How long a file is asked for that the process cannot open, or read, because it has too few descriptors or too little memory.
const (
	shortagePause = 20 * time.Millisecond
	shortageTries = 100
)

// retryWhileTooFew tries again for some seconds while the process has too few descriptors or too little memory: others will free some.
// A deterministic store leaves that to its owner.
func (h *health) retryOnShortage(do func() error) error {
	for tries := 1; ; tries++ {
		err := do()
		if !resourceShortage(err) || tries == shortageTries || h.gate != nil || h.ending.Load() {
			return err
		}
		time.Sleep(shortagePause)
	}
}

// steppedFS lets a deterministic store survive a full disk: Pebble's own retries of a failed flush wait
// at a gate, so that each attempt is made inside a call of Flush.
type steppedFS struct {
	vfs.FS
	gate *gate
}

// Create is called by flushes without any lock of Pebble's.
func (fs steppedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.gate.pass()
	return fs.FS.Create(name, category)
}

// Unwrap is the filesystem below.
func (fs steppedFS) Unwrap() vfs.FS { return fs.FS }

// gate is closed by a failed flush and opened by the next one that is asked for.
type gate struct {
	mu     sync.Mutex
	moved  sync.Cond
	closed bool
	ended  bool // it stays open
}

func newGate() *gate {
	g := &gate{}
	g.moved.L = &g.mu
	return g
}

func (g *gate) set(open bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = !open && !g.ended
	g.moved.Broadcast()
}

// end opens the gate for good.
func (g *gate) end() {
	if g == nil {
		return
	}
	g.mu.Lock()
	g.ended = true
	g.mu.Unlock()
	g.set(true)
}

func (g *gate) pass() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed {
		g.moved.Wait()
	}
}
