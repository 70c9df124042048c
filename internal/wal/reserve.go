package wal

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// reserve is a ballast file in the log directory. Deleting it frees space when the disk is full. It
// holds pseudorandom bytes, which no filesystem can compress or deduplicate.
type reserve struct {
	mu    sync.Mutex
	bytes int64 // configured size
	held  bool
}

// ReleaseReserve deletes the reserve file to free its space, and reports whether the file existed.
func (l *Log) ReleaseReserve() (bool, error) {
	r := &l.reserve
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.held {
		return false, nil
	}
	if err := l.files.fs.Remove(l.files.path(reserveName)); err != nil {
		return false, kv.Errorf(kv.Internal, "removing %s, the file that reserves disk space for the log: %v",
			l.files.path(reserveName), err)
	}
	r.held = false
	return true, nil
}

// RestoreReserve recreates a released reserve file. Call it when disk space is available again.
// Open also creates the file if there is enough space.
func (l *Log) RestoreReserve() error {
	r := &l.reserve
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held || r.bytes == 0 {
		return nil
	}
	f, err := l.files.fs.Create(l.files.path(reserveName))
	if err != nil {
		return writeError("creating "+l.files.path(reserveName), err)
	}
	random := rand.NewPCG(l.files.store, 0)
	err = l.files.fill(f, reserveName, 0, r.bytes, func(b []byte) {
		for ; len(b) >= 8; b = b[8:] {
			binary.LittleEndian.PutUint64(b, random.Uint64())
		}
	})
	if err != nil {
		return err
	}
	r.held = true
	if err = f.Close(); err != nil {
		return kv.Errorf(kv.Internal, "closing the file that reserves disk space for the log: %v", err)
	}
	return nil
}

// ReserveHeld reports whether the reserve file exists.
func (l *Log) ReserveHeld() bool {
	l.reserve.mu.Lock()
	defer l.reserve.mu.Unlock()
	return l.reserve.held
}

// openReserve reuses an existing reserve file of the right size or creates a new one. A full disk
// does not prevent the log from opening.
func (l *Log) openReserve(names []string) error {
	if slices.Contains(names, reserveName) {
		f, err := l.files.fs.Open(l.files.path(reserveName))
		if err != nil {
			return kv.Errorf(kv.Internal, "opening the file that reserves disk space for the log: %v", err)
		}
		size, err := f.Size()
		start := make([]byte, alignBytes)
		readAll(f, start, 0)
		_ = f.Close()
		l.reserve.held = err == nil && size == l.reserve.bytes && !allZeros(start) // earlier releases wrote zeros
		if l.reserve.held {
			return nil
		}
		if err := l.files.fs.Remove(l.files.path(reserveName)); err != nil {
			return kv.Errorf(kv.Internal, "removing the file that reserves disk space for the log: %v", err)
		}
	}
	if err := l.RestoreReserve(); err != nil && kv.KindOf(err) != kv.DiskFull {
		return err
	}
	return nil
}
