package mvcc

import (
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kvd-db/kvd/kv"
)

// fullDiskFS lets a store survive a full disk. It works around two behaviors of Pebble:
//   - Pebble retries a failed flush immediately, so Create sleeps while flushes are failing.
//   - Pebble terminates the process if it cannot write the manifest, so manifest writes wait for
//     free space.
type fullDiskFS struct {
	vfs.FS
	health *health
	pace   *pace
}

const fullRetryPause = 100 * time.Millisecond

// Create creates a file. It may sleep, because flushes call it without holding Pebble's locks.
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
				_ = fs.Remove(name) // if this fails, the next Open removes the file
			}
		}
		if err != nil {
			return nil, err
		}
		return fs.pace.paced(bufferTable(f, name), category), nil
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

// isManifest reports whether name is a manifest or a marker file, such as the marker that
// identifies the current manifest.
func (fs fullDiskFS) isManifest(name string) bool {
	base := fs.PathBase(name)
	return strings.HasPrefix(base, "MANIFEST-") || strings.HasPrefix(base, "marker.")
}

// Unwrap returns the underlying filesystem.
func (fs fullDiskFS) Unwrap() vfs.FS { return fs.FS }

// fullDiskFile is a file whose writes wait for free disk space.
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

// retryWhileFull retries do while the disk is full or the process is short of resources. It reports
// a full disk through Options.Waits. No flush can complete in the meantime, so each failed attempt
// is reported as a failed flush. This unblocks callers that wait for a flush, including Close.
func (h *health) retryWhileFull(do func() error) error {
	var failed *kv.Error // nil until an attempt fails
	defer func() { h.clearFailure(failed) }()
	waits := false
	for {
		err := do()
		full := noSpace(err)
		if full != waits && h.waits != nil {
			h.waits(full)
		}
		waits = full
		if !full && !resourceShortage(err) {
			return err
		}
		if failed == nil {
			failed = kv.AsError(wrapError("writing the manifest", err))
		}
		h.report(failed)
		h.flushFailed(failed)
		if h.ending.Load() {
			select {
			case h.stuck <- err:
			default:
			}
		}
		time.Sleep(fullRetryPause)
	}
}

// These constants control the retries when a file cannot be opened or read for lack of file
// descriptors or memory.
const (
	shortagePause = 20 * time.Millisecond
	shortageTries = 100
)

// retryOnShortage retries do for a few seconds while the process is short of file descriptors or
// memory, since other goroutines are likely to release some. A deterministic store leaves retries
// to its caller.
func (h *health) retryOnShortage(do func() error) error {
	for tries := 1; ; tries++ {
		err := do()
		if !resourceShortage(err) || tries == shortageTries || h.barrier != nil || h.ending.Load() {
			return err
		}
		time.Sleep(shortagePause)
	}
}

// steppedFS lets a deterministic store survive a full disk. Pebble's automatic retries of a failed
// flush block at a barrier, so that every attempt runs within a call of Flush.
type steppedFS struct {
	vfs.FS
	barrier *flushBarrier
}

// Create blocks until the barrier is open. Flushes call it without holding Pebble's locks.
func (fs steppedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.barrier.pass()
	return fs.FS.Create(name, category)
}

// Unwrap returns the underlying filesystem.
func (fs steppedFS) Unwrap() vfs.FS { return fs.FS }

// flushBarrier blocks Pebble's file creation in a deterministic store. A failed flush closes the barrier, and
// the next call of Flush opens it.
type flushBarrier struct {
	mu     sync.Mutex
	moved  sync.Cond
	closed bool
	ended  bool // the barrier is permanently open
}

func newFlushBarrier() *flushBarrier {
	g := &flushBarrier{}
	g.moved.L = &g.mu
	return g
}

func (g *flushBarrier) set(open bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = !open && !g.ended
	g.moved.Broadcast()
}

// end opens the barrier permanently.
func (g *flushBarrier) end() {
	if g == nil {
		return
	}
	g.mu.Lock()
	g.ended = true
	g.mu.Unlock()
	g.set(true)
}

func (g *flushBarrier) pass() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.closed {
		g.moved.Wait()
	}
}
