package wal

import (
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Limits and defaults.
const (
	SegmentBytesDefault = 64 << 20
	SegmentBytesMin     = 16 << 10
	SegmentBytesMax     = 1 << 30
	RecycleDefault      = 4       // released segments kept for reuse
	BatchBytesMax       = 1 << 30 // maximum size of one Write, including headers
	GroupsMax           = 1 << 18 // maximum number of groups in a log, including tombstoned groups
)

// Options configures a log. FS, Dir and StoreID are required.
type Options struct {
	FS      FS
	Dir     string // must exist and contain only the log
	StoreID uint64 // a log with a different store ID is rejected
	// SegmentBytes is the size of a segment and must be a multiple of 4096. Zero means
	// SegmentBytesDefault.
	SegmentBytes int
	// RecycleMax is the number of released segments that are kept for reuse. Zero means
	// RecycleDefault, and a negative value disables recycling.
	RecycleMax int
	// SpareBytes is the size of the reserve file, which ReleaseReserve deletes when the disk is
	// full. Zero means no reserve.
	SpareBytes int64
	// Run returns a number that identifies the process that uses the log; processes of older
	// releases count too. During Open it must return the previous process's number, and during
	// Close the current one. The caller must increase the number durably between Open and the first
	// write. If Run is nil, Open always reads the segments in full, as after a crash.
	Run func() uint64
}

func (o Options) withDefaults() (Options, error) {
	if o.SegmentBytes == 0 {
		o.SegmentBytes = SegmentBytesDefault
	}
	switch {
	case o.RecycleMax == 0:
		o.RecycleMax = RecycleDefault
	case o.RecycleMax < 0:
		o.RecycleMax = 0
	}
	if o.FS == nil || o.Dir == "" || o.StoreID == 0 {
		return o, kv.Errorf(kv.Invalid, "the log options must specify a filesystem, a directory and a store ID")
	}
	if o.SegmentBytes < SegmentBytesMin || o.SegmentBytes > SegmentBytesMax || o.SegmentBytes%headerBytes != 0 {
		return o, kv.Errorf(kv.Invalid, "invalid log segment size of %d bytes; choose a multiple of %d from %d to %d",
			o.SegmentBytes, headerBytes, SegmentBytesMin, SegmentBytesMax)
	}
	return o, nil
}

// Log is a node's write-ahead log. Calls of Write, ReleaseBefore and Close must be serialized.
// Read, PrepareNext, Stats and the methods for the reserve file may run concurrently with them.
type Log struct {
	files  *segments
	fault  fault
	groups map[kv.PartitionID]*tracker
	end    end
	enc    encoder
	undo   []undo
	base   uint64 // oldest segment that is still needed
	// damageUnlisted is set if recovery found damaged groups that no directory frame flags yet. The
	// corrupt segments must not be released until such a frame is written.
	damageUnlisted bool
	// short is set if recovery found the newest part of the log missing and nothing has been
	// written since. The end file is then the only evidence, and an administrator can accept the
	// loss by deleting it.
	short   bool
	endFile endFile
	run     func() uint64 // Options.Run; identifies the process that uses the log
	reserve reserve
	stats   counters
}

// end is the log's write position, with the values for the next frame's header.
type end struct {
	segment *segment
	off     uint32
	fresh   bool   // the segment is empty and needs a mark frame and an opening directory
	sealed  bool   // the closing directory is written, so the next frame starts a new segment
	prev    uint32 // crc of the last frame
	next    uint64 // number of the next record
	synced  uint64 // all records below this number are durable
	// wipe is the offset up to which a failed write may have left data. The next write erases
	// that data first.
	wipe uint32
}

// Stats is a snapshot of the log's counters.
type Stats struct {
	OldestSegment uint64
	Segment       uint64 // current segment
	Segments      int    // segments in use, including the current one
	Spares        int    // segments kept for reuse
	FileBytes     int64  // total size of the segments in use
	Groups        int
	Writes        uint64 // excludes mark frames; this and the following counters count from the time of Open
	Syncs         uint64
	Records       uint64
	Entries       uint64
	WrittenBytes  uint64
	// Durable is the number below which all records are durable. Records are numbered from 1 over the
	// whole life of the log.
	Durable uint64
}

// counters holds the fields of Stats that the writer updates.
type counters struct {
	mu sync.Mutex
	s  Stats
}

func (c *counters) add(f func(*Stats)) {
	c.mu.Lock()
	f(&c.s)
	c.mu.Unlock()
}

// Stats returns the log's counters. It is safe for concurrent use.
func (l *Log) Stats() Stats {
	l.stats.mu.Lock()
	s := l.stats.s
	l.stats.mu.Unlock()
	l.files.mu.RLock()
	defer l.files.mu.RUnlock()
	s.OldestSegment = s.Segment
	s.Segments = len(l.files.files)
	s.Spares = len(l.files.spares.names)
	for n, f := range l.files.files {
		s.OldestSegment = min(s.OldestSegment, n)
		s.FileBytes += f.size
	}
	return s
}

// PrepareNext creates the next segment in advance, so that Write does not have to. Call it
// periodically from a goroutine other than the writer, because it zero-fills a new file if there is
// none to reuse.
func (l *Log) PrepareNext() error {
	if err := l.fault.get(); err != nil {
		return err
	}
	return l.files.prepare(0)
}

// ReleaseBefore releases all segments numbered below segment. segment must not exceed the
// OldestSegment of any View, or the segment of any write that its View has not yet processed.
//
// The release is recorded durably before files are removed, so the next Open treats any other
// missing segment as corruption. ReleaseBefore fails if a released segment holds a group's newest
// state.
//
// The files are left to remove, because deleting a large file can take as long as many syncs.
// remove may run concurrently with writes, but not with Close or with another remove. If it never
// runs, the next Open removes the files.
func (l *Log) ReleaseBefore(segment uint64) (remove func() error, err error) {
	if err := l.raiseBase(segment); err != nil {
		return nil, err
	}
	return func() error { return l.files.release(segment) }, nil
}

// raiseBase records durably that the segments below segment are no longer needed.
func (l *Log) raiseBase(segment uint64) error {
	if err := l.fault.get(); err != nil {
		return err
	}
	if segment > l.end.segment.number {
		return kv.Errorf(kv.Invalid, "cannot release log segment %d: the current segment is %d",
			segment-1, l.end.segment.number)
	}
	if segment <= l.base {
		return nil
	}
	if err := l.checkRelease(segment); err != nil {
		return err
	}
	// Without the corrupt segment, the next recovery could take a damaged group for healthy.
	// Starting a new segment writes a directory that flags it.
	if l.damageUnlisted {
		if err := l.roll(2 * l.directoryBytes(0)); err != nil {
			return err
		}
	}
	was := l.base
	l.base = segment
	if err := l.mark(); err != nil {
		l.base = was
		return err
	}
	return nil
}

// checkRelease rejects a release that would lose a HardState or tombstone, for example of a group
// whose View does not exist yet.
func (l *Log) checkRelease(segment uint64) error {
	holder := kv.PartitionID(0)
	for g, t := range l.groups {
		// A damaged group cannot write a checkpoint, and directories preserve its replica ID and
		// tombstone. The lowest ID is reported so that the error does not depend on map order.
		if t.stateSegment < segment && !t.damaged && (holder == 0 || g < holder) {
			holder = g
		}
	}
	if holder == 0 {
		return nil
	}
	return kv.Errorf(kv.Invalid,
		"cannot release log segment %d: it holds the newest state of group %d; write a checkpoint of the group first",
		l.groups[holder].stateSegment, holder)
}

// Close syncs the log, records its exact end and closes its files.
func (l *Log) Close() error {
	err := l.fault.get()
	if err == nil && !l.short {
		if err = l.mark(); err == nil {
			err = l.writeClosed()
		}
	}
	l.fault.close()
	cerr := l.files.close()
	kerr := l.endFile.close()
	if cerr == nil {
		cerr = kerr
	}
	if err == nil && cerr != nil {
		err = kv.Errorf(kv.Internal, "closing the log: %v", cerr)
	}
	return err
}
