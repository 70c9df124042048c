package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

// Recovered is the result of log recovery in Open.
type Recovered struct {
	Groups []*GroupState // sorted by Group; includes tombstoned groups
	Damage []Damage      // in log order; empty if the log is intact
	// Unaccounted is set if records are missing that cannot be attributed to a group in Groups.
	// They may belong to a group that is not listed, so the caller must treat any group that exists
	// in the engine but not in the log as damaged.
	Unaccounted bool
	// Missing is the number of records lost at the end of the log, together with their segments.
	Missing uint64
	// Torn is the position and length of the tail that was truncated because a crash can explain it, or
	// zero if there was none.
	Torn Position
	// TornCopy is the path of a file with the bytes of that tail. It is empty if the disk was full.
	TornCopy string
}

// GroupState is the recovered state of one group.
type GroupState struct {
	Group kv.PartitionID
	View  *View // for inspection only if Fault is set
	// Fault is a Corruption error if records that the group needs were lost. The replica must then
	// not be started, and the log rejects its writes (rule 56).
	Fault error
}

// Find returns the state of group g, or nil if the log does not contain the group.
func (r *Recovered) Find(g kv.PartitionID) *GroupState {
	i, ok := slices.BinarySearchFunc(r.Groups, g, func(s *GroupState, g kv.PartitionID) int {
		return cmp.Compare(s.Group, g)
	})
	if !ok {
		return nil
	}
	return r.Groups[i]
}

// Exists reports whether dir contains at least one log segment.
func Exists(fsys FS, dir string) (bool, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && slices.ContainsFunc(names, func(name string) bool {
		_, ok := parseSegmentName(name)
		return ok
	}), err
}

// Create creates a new log in a directory that does not contain one. The returned Recovered is
// empty.
func Create(o Options) (*Log, *Recovered, error) {
	l, inv, err := prepareOpen(o)
	if err != nil {
		return nil, nil, err
	}
	if len(inv.segments) > 0 {
		return nil, nil, kv.Errorf(kv.Exists, "cannot create a log: %s already contains one; open it instead", o.Dir)
	}
	if err := l.files.prepare(0); err != nil {
		return nil, nil, err
	}
	l.base = 1
	l.end = end{segment: l.files.take(), off: headerBytes, fresh: true, next: 1, synced: 1}
	l.stats.s.Segment = 1
	l.stats.s.Durable = 1
	return l, &Recovered{}, l.openReserve(inv.names)
}

// Open opens an existing log and replays it. Corruption is not returned as an error; Recovered
// reports its location and the affected groups.
func Open(o Options) (*Log, *Recovered, error) {
	l, inv, err := prepareOpen(o)
	if err != nil {
		return nil, nil, err
	}
	if len(inv.segments) == 0 {
		return nil, nil, kv.Errorf(kv.NotFound,
			"%s contains no log segment; a lost log cannot be replaced by an empty one", o.Dir)
	}
	var rec *Recovered
	if err = l.openEndFile(inv.names); err == nil {
		rec, err = l.recover(inv)
	}
	if err == nil {
		err = l.openReserve(inv.names)
	}
	if err != nil {
		_ = l.files.close()
		_ = l.endFile.close()
		return nil, nil, err
	}
	return l, rec, nil
}

// inventory lists the files in the log directory.
type inventory struct {
	names    []string
	segments []uint64 // sorted
}

func prepareOpen(o Options) (*Log, *inventory, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	l := &Log{groups: map[kv.PartitionID]*tracker{}, run: o.Run, reserve: reserve{bytes: o.SpareBytes}}
	l.files = &segments{
		fs: o.FS, dir: o.Dir, store: o.StoreID, size: int64(o.SegmentBytes), spares: spares{max: o.RecycleMax},
		fault: &l.fault, files: map[uint64]*segment{},
	}
	inv := &inventory{}
	if inv.names, err = o.FS.List(o.Dir); err != nil {
		return nil, nil, kv.Errorf(kv.Internal, "listing the log directory %s: %v", o.Dir, err)
	}
	for _, name := range inv.names {
		if n, ok := parseSegmentName(name); ok {
			inv.segments = append(inv.segments, n)
		}
		if err := l.files.adopt(name); err != nil {
			return nil, nil, kv.Errorf(kv.Internal, "%s: %v", l.files.path(name), err)
		}
	}
	slices.Sort(inv.segments)
	return l, inv, nil
}

// adopt handles a file that is not a segment. It deletes temporary files and keeps spare segments
// for reuse.
func (s *segments) adopt(name string) error {
	if name == prepareName || name == stageName {
		return s.fs.Remove(s.path(name))
	}
	if !strings.HasPrefix(name, sparePrefix) {
		return nil
	}
	f, err := s.fs.Open(s.path(name))
	if err != nil {
		return err
	}
	size, err := f.Size()
	cerr := f.Close()
	if err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	if size != s.size || len(s.spares.names) >= s.spares.max {
		return s.fs.Remove(s.path(name))
	}
	s.spares.names = append(s.spares.names, name)
	return nil
}

// recover searches the segments, newest first, for the last valid frame. That frame identifies the
// oldest needed segment and the records known to be durable. recover then replays the segments in
// order.
func (l *Log) recover(inv *inventory) (*Recovered, error) {
	r := newReplay()
	last, empty, err := l.findEnd(inv)
	if err != nil {
		return nil, err
	}
	// A log without any frame is valid only if it is new. Segment 1 is released only after a later
	// frame says so, and so its absence proves that frames existed.
	if last == nil {
		if inv.segments[0] != 1 {
			return nil, kv.Errorf(kv.Corruption,
				"the log is lost: no segment in %s has a readable frame, and the oldest segment is %d; start this node with an empty data directory to rejoin as a new node",
				l.files.dir, inv.segments[0])
		}
		last, empty = empty[len(empty)-1], empty[:len(empty)-1]
		r.lastSegment = 1
		l.base = 1
	} else {
		f, _ := last.lastFrame()
		r.lastSegment = last.segment
		r.synced = f.synced
		l.base = f.base
	}
	// Both are lower bounds on what was durable. The end file can know more if the last frames are
	// lost, and their loss must then not pass for a torn tail.
	r.synced = max(r.synced, l.endFile.written.next)
	if err := l.replay(r, inv, last); err != nil {
		return nil, err
	}
	r.checkEnd(l.endFile.written)
	rec := &Recovered{}
	for _, m := range append(slices.Clone(empty), last) {
		from := uint32(headerBytes)
		if m == last {
			from = r.pos.off
		}
		if to := m.writtenEnd(from); to > from && (m != last || r.pos.torn) {
			rec.Torn = Position{Segment: m.segment, Offset: from, Len: to - from}
			if rec.TornCopy, err = l.files.keepTorn(m, rec.Torn, inv.names); err != nil {
				return nil, err
			}
		}
	}
	if err := l.resumeAt(r, last, empty); err != nil {
		return nil, err
	}
	l.recovered(r, rec)
	return rec, nil
}

// peekBytes is how much findEnd reads of a segment that it expects to be empty.
const peekBytes = 1 << 20

// findEnd returns the newest segment with a valid frame, or nil, and the segments after it, newest
// first.
//
// The segment after the one that the end file names is usually prepared and unused, and reading all
// its zeros would delay a restart. Its beginning suffices if the named segment is not sealed. Writes
// could then hide in it only if the end file were outdated and both segments were damaged.
func (l *Log) findEnd(inv *inventory) (last *image, empty []*image, err error) {
	named := l.endFile.written.segment
	if !l.closed() && named != 0 && inv.segments[len(inv.segments)-1] == named+1 {
		if last, empty, err = l.loadNewest(inv, peekBytes); err != nil {
			return nil, nil, err
		}
		if last != nil && last.segment == named {
			if f, _ := last.lastFrame(); f.typ != frameClosing {
				return last, empty, nil
			}
		}
	}
	return l.loadNewest(inv, segmentMax)
}

// loadNewest is findEnd, reading at most bytesMax of the newest segment.
func (l *Log) loadNewest(inv *inventory, bytesMax int64) (last *image, empty []*image, err error) {
	for _, n := range slices.Backward(inv.segments) {
		m, err := l.load(n, nil, bytesMax)
		if err != nil {
			return nil, nil, err
		}
		if _, ok := m.lastFrame(); ok {
			return m, empty, nil
		}
		empty, bytesMax = append(empty, m), segmentMax
	}
	return nil, empty, nil
}

// replay passes the segments that are still needed to r, in order. last is the newest segment with
// a valid frame, and is already in memory.
func (l *Log) replay(r *replay, inv *inventory, last *image) error {
	// Nothing was released, so the replay starts at record 1 with no groups. Otherwise it has to
	// learn the record number from the first valid frame, and the groups from the first directory.
	if l.base == 1 {
		r.baseKnown = true
		r.pos.next = 1
		r.pos.nextKnown = true
		r.pos.prevKnown = true
	}
	present := make(map[uint64]bool, len(inv.segments))
	for _, n := range inv.segments {
		present[n] = true
		if n >= l.base {
			continue
		}
		if err := l.drop(n); err != nil { // delete a segment left over from an interrupted ReleaseBefore
			return err
		}
	}
	var buf []byte
	for n := l.base; n < r.lastSegment; n++ {
		if !present[n] {
			r.missing(n)
			continue
		}
		m, err := l.load(n, buf, segmentMax)
		if err != nil {
			return err
		}
		r.segment(m)
		buf = m.data
	}
	r.segment(last)
	return nil
}

// drop discards a segment that is not needed.
func (l *Log) drop(n uint64) error {
	if s := l.files.files[n]; s != nil {
		delete(l.files.files, n)
		return l.files.discard(s)
	}
	f, err := l.files.fs.Open(l.files.path(segmentName(n)))
	if err != nil {
		return kv.Errorf(kv.Internal, "opening log segment %d: %v", n, err)
	}
	size, err := f.Size()
	if err != nil {
		return kv.Errorf(kv.Internal, "log segment %d: %v", n, err)
	}
	return l.files.discard(&segment{number: n, file: f, size: size})
}

// load opens a segment and reads the part that can contain data, up to bytesMax. It first syncs
// the file and evicts it from the page cache, so that the data comes from the device (rule 57). The
// eviction is unnecessary after a clean close.
func (l *Log) load(n uint64, buf []byte, bytesMax int64) (*image, error) {
	path := l.files.path(segmentName(n))
	s := l.files.files[n]
	if s == nil {
		f, err := l.files.fs.Open(path)
		if err != nil {
			return nil, kv.Errorf(kv.Internal, "opening log segment %s: %v", path, err)
		}
		s = &segment{number: n, file: f, seed: segmentSeed(l.files.store, n)}
		l.files.files[n] = s
	}
	f := s.file
	err := f.Sync()
	if err != nil {
		return nil, l.fault.set("log segment "+path, err)
	}
	if !l.closed() {
		if bytesMax > peekBytes {
			// An unused segment has seen no failed sync, and its cached pages speed up the appends.
			err = f.Evict()
		}
		f = uncached(f)
	}
	if err == nil {
		s.size, err = f.Size()
	}
	if err != nil {
		return nil, kv.Errorf(kv.Internal, "log segment %s: %v", path, err)
	}
	if s.size > segmentMax {
		return nil, kv.Errorf(kv.Invalid, "%s is not a valid log segment: it has %d bytes, and the limit is %d",
			path, s.size, segmentMax)
	}
	m := &image{segment: n, seed: s.seed}
	m.read(f, int(min(l.used(n, s.size), bytesMax)), buf)
	return m, l.checkHeader(m, s.size, path)
}

// readAll reads len(p) bytes at offset from. It zero-fills unreadable blocks and anything past the
// end of the file, and returns false if a block was unreadable.
func readAll(f File, p []byte, from int) bool {
	if n, err := f.ReadAt(p, int64(from)); err == nil || errors.Is(err, io.EOF) {
		clear(p[n:])
		return true
	}
	ok := true
	for off := 0; off < len(p); off += headerBytes {
		b := p[off:min(off+headerBytes, len(p))]
		if _, err := f.ReadAt(b, int64(from+off)); err != nil {
			clear(b)
			ok = false
		}
	}
	return ok
}

func (l *Log) checkHeader(m *image, size int64, path string) error {
	h, ok := decodeSegmentHeader(m.data)
	switch {
	case !ok || h.segment != m.segment:
		m.headerBad = true
	case h.version > formatVersion:
		return kv.Errorf(kv.Denied, "%s has log format %d, but this binary supports only formats up to %d; upgrade kvd",
			path, h.version, formatVersion)
	case h.store != l.files.store:
		return kv.Errorf(kv.Invalid,
			"%s belongs to store %x, not to store %x; the directory contains the log of another store",
			path, h.store, l.files.store)
	case uint64(size) < h.size:
		m.incomplete = true
	}
	m.zeroed = h.zeroed && !m.headerBad
	return nil
}

// resumeAt prepares the log for writing. It zeroes the truncated tail and adopts an already
// prepared next segment.
func (l *Log) resumeAt(r *replay, last *image, empty []*image) error {
	p := &r.pos
	l.end = end{
		segment: l.files.files[last.segment], off: p.off, fresh: p.fresh, sealed: p.sealed,
		// Everything that was replayed is durable, because load has synced each segment.
		prev: p.prev, next: p.next, synced: p.next,
	}
	l.files.current = last.segment
	if !p.sealed {
		if err := l.wipe(last, p.off); err != nil {
			return err
		}
	}
	for i := len(empty) - 1; i >= 0; i-- {
		m := empty[i]
		s := l.files.files[m.segment]
		// Only an intact successor can serve as the prepared segment. The others hold no valid
		// frame, so dropping them loses nothing.
		if m.segment != last.segment+1 || m.headerBad || m.incomplete {
			if err := l.drop(m.segment); err != nil {
				return err
			}
			continue
		}
		if err := l.wipe(m, headerBytes); err != nil {
			return err
		}
		delete(l.files.files, m.segment)
		l.files.next = s
	}
	return nil
}

// wipe zeroes leftover data after the end of the log.
func (l *Log) wipe(m *image, from uint32) error {
	return l.erase(l.files.files[m.segment], from, m.writtenEnd(from))
}

// erase durably zeroes [from, to) of a segment. Recovery relies on zeros beneath each write, and on
// finding no valid checksum after the end of the log.
func (l *Log) erase(s *segment, from, to uint32) error {
	if to <= from {
		return nil
	}
	zeros := make([]byte, min(to-from, fillBytes))
	for off := from; off < to; off += uint32(len(zeros)) {
		if _, err := s.file.WriteAt(zeros[:min(to-off, uint32(len(zeros)))], int64(off)); err != nil {
			return writeError(fmt.Sprintf("zeroing an incomplete write in log segment %d", s.number), err)
		}
	}
	if err := s.file.Sync(); err != nil {
		return l.fault.set(fmt.Sprintf("log segment %d", s.number), err)
	}
	return nil
}

func (l *Log) recovered(r *replay, rec *Recovered) {
	rec.Groups, rec.Unaccounted = r.finish()
	rec.Damage = r.damage
	rec.Missing = r.short
	l.short = r.short > 0
	for g, c := range r.groups {
		t := c.tracker()
		l.groups[g] = t
		l.damageUnlisted = l.damageUnlisted || t.damaged && !c.flagged
	}
	l.stats.s.Segment = r.lastSegment
	l.stats.s.Groups = len(l.groups)
	l.stats.s.Durable = l.end.synced
}
