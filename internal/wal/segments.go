package wal

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kvd-db/kvd/kv"
)

// File names in the log directory, and size limits.
const (
	segmentSuffix = ".log"        // follows the segment number in 16 hexadecimal digits
	sparePrefix   = "spare-"      // a released segment kept for reuse
	prepareName   = "prepare"     // a segment that is being zero-filled
	reserveName   = "reserve"     // ballast file that is deleted when the disk is full
	fillSyncBytes = 4 << 20       // bytes zeroed between two syncs
	segmentMax    = 1<<31 - 1<<20 // maximum segment size; offsets have 32 bits
)

// fillBytes is the number of bytes that one write zeroes. Linux caches a file in units as large as
// the writes that filled it, and ext4 visits every block of a unit for each later write and sync.
// With units of 1 MiB, a small append took a fifth more CPU time.
const fillBytes = 64 << 10

func segmentName(n uint64) string { return fmt.Sprintf("%016x%s", n, segmentSuffix) }

func parseSegmentName(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 16, 64)
	return n, err == nil && n > 0
}

// segment is one file of the log.
type segment struct {
	number uint64
	file   File
	size   int64
	seed   uint32
}

// spares are the released segments that are kept for reuse.
type spares struct {
	names []string
	max   int
}

// segments manages the log's files. It is safe for concurrent use, so that reads and the
// preparation of the next segment can overlap with writes.
type segments struct {
	fs         FS
	dir        string
	store      uint64
	size       int64 // size of a regular segment
	fault      *fault
	preparing  sync.Mutex // held while a file is created; guards next, current and closed
	next       *segment   // prepared segment with a durable header and name, or nil
	current    uint64     // number of the segment being written
	closed     bool
	mu         sync.RWMutex        // guards files and spares
	files      map[uint64]*segment // all segments except next
	spares     spares
	writeBytes atomic.Int64 // moving average of the write size
}

func (s *segments) path(name string) string { return filepath.Join(s.dir, name) }

// prepare ensures that the next segment exists, is durable and empty, and has at least sizeMin
// bytes.
func (s *segments) prepare(sizeMin int64) error {
	s.preparing.Lock()
	defer s.preparing.Unlock()
	if s.closed {
		return kv.Errorf(kv.Closed, "the log is closed")
	}
	number := s.current + 1
	if s.next != nil && s.next.size >= sizeMin {
		return nil
	}
	if err := s.discardNext(); err != nil {
		return err
	}
	file, temporary, size, err := s.blank(max(s.size, sizeMin))
	if err != nil {
		return err
	}
	if err = s.publish(file, temporary, number, size); err != nil {
		_ = file.Close()
		if temporary != prepareName { // a spare stays available for reuse; a new file is overwritten next time
			s.addSpare(temporary)
		}
		return err
	}
	s.next = &segment{number: number, file: file, size: size, seed: segmentSeed(s.store, number)}
	return nil
}

// discardNext discards the prepared segment, if there is one. s.preparing must be held.
func (s *segments) discardNext() error {
	n := s.next
	if n == nil {
		return nil
	}
	s.next = nil
	if err := s.discard(n); err != nil {
		return writeError("discarding "+segmentName(n.number), err)
	}
	return nil
}

// blank returns a spare or new file of the given size that holds only zeros, with its name and size.
func (s *segments) blank(size int64) (File, string, int64, error) {
	if size == s.size {
		name, ok := s.takeSpare()
		if ok {
			file, err := s.fs.Open(s.path(name))
			if err == nil {
				return file, name, size, s.fill(file, name, s.allocate(file, size), size, nil)
			}
			return nil, "", 0, kv.Errorf(kv.Internal, "opening the spare log segment %s: %v", s.path(name), err)
		}
	}
	file, err := s.zeroFile(prepareName, size)
	return file, prepareName, size, err
}

// addSpare registers a spare file. The name may already be registered: a crash can leave a file
// under both its segment name and its spare name, and the later rename then replaces the existing
// spare.
func (s *segments) addSpare(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.spares.names, name) {
		s.spares.names = append(s.spares.names, name)
	}
}

func (s *segments) takeSpare() (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.spares.names)
	if n == 0 {
		return "", false
	}
	name := s.spares.names[n-1]
	s.spares.names = s.spares.names[:n-1]
	return name, true
}

// publish turns a blank file into the segment with the given number. It makes the header durable
// before the name.
func (s *segments) publish(file File, temporary string, number uint64, size int64) error {
	what := "preparing log segment " + s.path(segmentName(number))
	h := segmentHeader{version: formatVersion, store: s.store, segment: number, size: uint64(size), zeroed: true}
	if _, err := file.WriteAt(h.encode(), 0); err != nil {
		return writeError(what, err)
	}
	if err := file.Sync(); err != nil {
		return s.fault.set(what, err)
	}
	if err := s.fs.Rename(s.path(temporary), s.path(segmentName(number))); err != nil {
		return writeError(what, err)
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return s.fault.set(what, err)
	}
	return nil
}

// zeroFile creates and syncs a zero-filled file, so that Write does not have to allocate blocks.
func (s *segments) zeroFile(name string, size int64) (File, error) {
	file, err := s.fs.Create(s.path(name))
	if err != nil {
		return nil, writeError("creating "+s.path(name), err)
	}
	return file, s.fill(file, name, s.allocate(file, size), size, nil)
}

// fill writes [from, size) of a file and syncs it, or else closes it. content supplies the bytes of each
// write, which are zeros if it is nil. fill flushes periodically, because one long sync would delay the
// log's own syncs on the same disk.
func (s *segments) fill(file File, name string, from, size int64, content func([]byte)) (err error) {
	path, flush := s.path(name), file.Sync
	if f, ok := file.(writeBacker); ok {
		flush = f.WriteBack // a Write may wait for this file, and on some disks each sync takes seconds
	}
	buf := make([]byte, min(size, fillBytes))
	for off := from; off < size; off += int64(len(buf)) {
		if off > 0 && off%fillSyncBytes == 0 {
			if err = flush(); err != nil {
				break
			}
		}
		if content != nil {
			content(buf)
		}
		if _, err = file.WriteAt(buf[:min(size-off, int64(len(buf)))], off); err != nil {
			_ = file.Close()
			_ = s.fs.Remove(path) // free the space; if this fails, Open removes or reuses the file
			return writeError(fmt.Sprintf("filling %s with %d bytes", path, size), err)
		}
	}
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		_ = file.Close()
		return s.fault.set("filling "+path, err)
	}
	return nil
}

// largeWriteBytes is the average write size from which zero-filling a segment no longer pays off.
// Zero-filling saves a filesystem journal update per sync, but writes every byte twice.
const largeWriteBytes = 64 << 10

// wrote adds a write of n bytes to the moving average.
func (s *segments) wrote(n int) { s.writeBytes.Add((int64(n) - s.writeBytes.Load()) / 64) }

// allocate preallocates the file without writing to it, if recent writes were large and the
// filesystem supports it. That discards its content. It returns the number of bytes that now read as zeros.
func (s *segments) allocate(file File, size int64) int64 {
	a, ok := file.(interface{ Allocate(size int64) error })
	if !ok || s.writeBytes.Load() < largeWriteBytes {
		return 0
	}
	if err := a.Allocate(size); err != nil {
		return 0
	}
	return size
}

// take makes the prepared segment the current one.
func (s *segments) take() *segment {
	s.preparing.Lock()
	defer s.preparing.Unlock()
	n := s.next
	s.next = nil
	s.current = n.number
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files[n.number] = n
	return n
}

// release discards all segments below base.
func (s *segments) release(base uint64) error {
	s.mu.Lock()
	var gone []*segment
	for n, f := range s.files {
		if n < base {
			gone = append(gone, f)
			delete(s.files, n)
		}
	}
	s.mu.Unlock()
	slices.SortFunc(gone, func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
	for _, f := range gone {
		if err := s.discard(f); err != nil {
			return kv.Errorf(kv.Internal, "releasing log segment %s: %v", s.path(segmentName(f.number)), err)
		}
	}
	return nil
}

// discard turns an obsolete segment into a spare or deletes it. The directory is not synced, so the
// segment may reappear after a crash. It is then either empty or older than the oldest needed
// segment, and recovery discards it again.
func (s *segments) discard(f *segment) error {
	if err := f.file.Close(); err != nil {
		return err
	}
	name := segmentName(f.number)
	s.mu.Lock()
	keep := f.size == s.size && len(s.spares.names) < s.spares.max
	s.mu.Unlock()
	if !keep {
		return s.fs.Remove(s.path(name))
	}
	spare := sparePrefix + name
	if err := s.fs.Rename(s.path(name), s.path(spare)); err != nil {
		return err
	}
	s.addSpare(spare)
	return nil
}

// read fills p from offset off of a segment. It returns false if the segment does not exist.
func (s *segments) read(number uint64, p []byte, off int64) (bool, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f := s.files[number]
	if f == nil {
		return false, nil
	}
	_, err := f.file.ReadAt(p, off)
	return true, err
}

func (s *segments) close() error {
	s.preparing.Lock()
	defer s.preparing.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	var first error
	if s.next != nil {
		first = s.next.file.Close()
	}
	for _, f := range s.files {
		err := f.file.Close()
		if first == nil {
			first = err
		}
	}
	s.next = nil
	s.files = nil
	s.closed = true
	return first
}

// fault holds the first fatal error, after which the log rejects all writes.
type fault struct {
	mu  sync.Mutex
	err error
}

// set records a failed sync, after which the contents of the device are unknown (rule 57).
func (f *fault) set(what string, err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = kv.Errorf(kv.Internal,
			"%s: sync failed: %v: the log rejects all further writes; check the disk and restart the node", what, err)
	}
	return f.err
}

func (f *fault) get() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// close makes every later write fail.
func (f *fault) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = kv.Errorf(kv.Closed, "the log is closed")
	}
}
