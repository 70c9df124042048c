package wal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Damage describes one corrupt or missing region of the log. Groups lists, in sorted order, the
// groups that lost records that they need. It may be empty.
type Damage struct {
	Segment uint64
	Offset  uint32
	Length  uint32 // in bytes; 0 means unknown
	Groups  []kv.PartitionID
	Reason  string
}

func (d Damage) String() string {
	return fmt.Sprintf("log segment %d, offset %d, %d bytes: %s; groups damaged: %v",
		d.Segment, d.Offset, d.Length, d.Reason, d.Groups)
}

// replay reads the segments in order, distinguishes a torn tail from corruption, and determines
// which groups lost records. See "Recovery" in the package documentation.
type replay struct {
	lastSegment uint64 // the last segment that holds a valid frame
	synced      uint64 // all records below this number are known to have been durable
	groups      map[kv.PartitionID]*groupReplay
	pos         replayPos
	loss        loss
	damage      []Damage
	// baseKnown is set once r.groups contains every group that the log had at the current position:
	// from the start of a complete log, or after the first directory frame.
	baseKnown bool
	short     uint64 // number of records missing at the end of the log
}

// replayPos is the current position of a replay.
type replayPos struct {
	next      uint64 // number of the next record
	nextKnown bool
	prev      uint32 // crc of the last frame
	prevKnown bool
	off       uint32 // offset of the log's end in lastSegment
	torn      bool   // an unsynced tail was truncated at off
	sealed    bool   // lastSegment has its closing directory
	fresh     bool   // lastSegment has no valid opening directory or batch
}

// loss tracks the records that recovery has found missing since the last directory frame.
//
// Records are counted in two ways, and comparing the counts can clear the groups that wrote nothing
// later. Suppose that records 10 and 11 are unreadable, so lost is 2. If group A's sequence then
// jumps from 4 to 7, accounted is 2 as well: both records were A's, and no other group is affected.
// If it jumps from 4 to 6, one record has no known owner, and it may have been the last vote of any
// group that has not written since.
type loss struct {
	count     int    // number of times that records were found missing; never reset
	damage    int    // index in replay.damage of the latest loss
	lost      uint64 // records missing according to the log-wide record numbers
	accounted uint64 // records missing according to the groups' sequence numbers
	uncounted bool   // the number of missing records is unknown
}

func newReplay() *replay {
	return &replay{groups: map[kv.PartitionID]*groupReplay{}}
}

// segment reads one segment, from its start to its closing directory or its end.
func (r *replay) segment(m *image) {
	start := r.pos
	r.pos.off = headerBytes
	r.pos.sealed = false
	r.pos.torn = false
	if m.headerBad {
		r.damaged(m.segment, 0, headerBytes, "the segment header has a checksum mismatch")
	}
	opened := false
	for !r.pos.sealed {
		f, ok := m.frameAt(r.pos.off)
		ok = ok && r.follows(&f)
		if !ok && r.salvageBatch(m) {
			opened = true
			continue
		}
		if !ok {
			f, ok = r.resume(m)
			if !ok {
				break
			}
		}
		ok = r.frame(m, &f)
		if !ok {
			break
		}
		r.pos.off = f.end()
		opened = opened || f.typ == frameBatch || f.typ == frameOpening && m.intact(&f)
		r.pos.sealed = f.typ == frameClosing
	}
	if m.segment == r.lastSegment && !opened && !m.incomplete {
		// At most the initial mark frame survived, so the segment is written again from its start.
		r.pos.off = headerBytes
		r.pos.fresh = true
		r.pos.prev = start.prev
		r.pos.prevKnown = start.prevKnown
	}
	// A crash does not shorten a segment or make it unreadable, so this is no torn tail. No later
	// frame tells how many records the missing part held.
	if m.incomplete && m.segment == r.lastSegment {
		d := r.damaged(m.segment, r.pos.off, 0, "the file is truncated or unreadable")
		r.lose(d, 0, true)
	}
}

// follows reports whether the valid frame f can be the next frame. A stale frame that was
// overwritten and has reappeared fails the check of its predecessor's checksum.
//
// A frame may skip record numbers, which skipTo counts as a loss, but it may never repeat one.
func (r *replay) follows(f *frame) bool {
	return (!r.pos.prevKnown || f.prev == r.pos.prev) && (!r.pos.nextKnown || f.first >= r.pos.next)
}

// wasDurable reports whether record number first in segment m is known to have been durable, so
// that its loss cannot be a torn tail.
func (r *replay) wasDurable(m *image, first uint64) bool {
	// A segment receives writes only after the previous one is completely durable.
	if m.segment < r.lastSegment {
		return true
	}
	return r.synced > first
}

// salvageBatch replays the records of a batch whose header is damaged, if no later frame declares them
// durable. It reports whether there was such a batch at the current position.
func (r *replay) salvageBatch(m *image) bool {
	p := &r.pos
	if !p.nextKnown || r.wasDurable(m, p.next) {
		return false
	}
	end, ok := m.damagedHeader(p.off)
	if ok {
		r.region(m, p.off, end, true)
		p.off = end
		p.prevKnown = false
		p.fresh = false
	}
	return ok
}

// resume finds the next valid frame after an invalid one. If the region in between was durable, it
// is corrupt, and its intact records are salvaged. If the region held records that were not known
// to be durable, the log ends before it.
func (r *replay) resume(m *image) (frame, bool) {
	p := &r.pos
	from := p.off
	for f, ok := m.scan(from + alignBytes); ok; f, ok = m.scan(f.off + alignBytes) {
		if p.nextKnown && f.first < p.next {
			continue
		}
		// The record numbers tell whether the region held records. If they are unknown, only a
		// region that is no larger than one frame header surely held none.
		missing := p.nextKnown && f.first > p.next || !p.nextKnown && f.off-from > frameHeaderBytes
		wasDurable := r.wasDurable(m, p.next)
		// The sectors of unsynced writes reach the disk in any order, so a valid frame can follow a
		// torn one. It was not synced either, so it is truncated too.
		if missing && !wasDurable {
			p.torn = true
			return frame{}, false
		}
		// The mark frame after a sync is not synced itself, so a crash can lose it and keep the next frame.
		lostMark := f.off-from == frameHeaderBytes && hasZeroSector(m.data[:f.off], from)
		if wasDurable && !lostMark || missing {
			r.region(m, from, f.off, missing)
		}
		p.prevKnown = false
		return f, true
	}
	// An earlier segment was durable up to its closing directory, so its rest must be corrupt.
	if m.segment < r.lastSegment {
		r.region(m, from, uint32(len(m.data)), true)
		p.prevKnown = false
		return frame{}, false
	}
	p.torn = m.writtenEnd(from) > from
	return frame{}, false
}

// region reports [from, to) as corrupt. If records is set, it salvages the region's intact records.
func (r *replay) region(m *image, from, to uint32, records bool) {
	d := r.damaged(m.segment, from, to-from, "no valid frame")
	if !records {
		return
	}
	if !r.pos.nextKnown {
		r.lose(d, 0, true)
	}
	r.loss.damage = d
	r.pos.next += r.records(m, from, to, true)
}

// frame replays a frame whose header is valid. It returns false if the log ends before the frame.
func (r *replay) frame(m *image, f *frame) bool {
	intact := m.intact(f)
	// The log ends here only if the frame may never have been synced. Even then, a batch whose
	// damage no crash can explain may have been acknowledged, and is replayed as corrupt (rule 55).
	// A torn opening directory holds no record, so the frames after it decide.
	if !intact && !r.wasDurable(m, f.first) && (f.typ == frameBatch && !m.damagedBody(f) || f.typ == frameClosing) {
		r.pos.torn = true
		return false
	}
	r.skipTo(m, f)
	switch {
	case f.typ == frameBatch:
		r.batch(m, f, intact)
	case f.isDirectory():
		ds, ok := decodeDirectory(m.body(f), f.count)
		if intact && ok {
			r.directory(m, f, ds)
		} else if r.wasDurable(m, f.first) {
			r.damaged(m.segment, f.off, f.end()-f.off, "the directory frame has a checksum mismatch")
		}
	}
	r.pos.next = f.next()
	r.pos.nextKnown = true
	r.pos.prev = f.crc
	r.pos.prevKnown = true
	r.pos.fresh = false
	return true
}

// skipTo accounts for any records missing between the previous frame and f.
func (r *replay) skipTo(m *image, f *frame) {
	if !r.pos.nextKnown || f.first <= r.pos.next {
		return
	}
	d := r.loss.damage
	if len(r.damage) == 0 {
		d = r.damaged(m.segment, f.off, 0, "records are missing before this frame")
	}
	r.lose(d, f.first-r.pos.next, false)
	r.pos.next = f.first
}

func (r *replay) batch(m *image, f *frame, intact bool) {
	d := -1
	if !intact {
		d = r.damaged(m.segment, f.off, f.end()-f.off, "the batch has a checksum mismatch")
		r.loss.damage = d
	}
	n := r.records(m, f.off+frameHeaderBytes, f.off+frameHeaderBytes+f.bodyBytes, !intact)
	if n < uint64(f.count) {
		if d < 0 {
			d = r.damaged(m.segment, f.off, f.end()-f.off, "the batch has fewer records than its header declares")
		}
		r.lose(d, uint64(f.count)-n, false)
	}
}

// records replays the records in [from, to) and returns their number. If salvage is set, it
// searches for records at every aligned offset and verifies each entry's checksum.
func (r *replay) records(m *image, from, to uint32, salvage bool) (n uint64) {
	for off := from; off < to; {
		rec, ok := decodeRecord(m.data[off:to], seedAt(m.seed, off))
		if !ok {
			if !salvage {
				return n
			}
			off += alignBytes
			continue
		}
		r.record(m, off, &rec, salvage)
		off += rec.totalLen
		n++
	}
	return n
}

func (r *replay) record(m *image, off uint32, rec *record, verify bool) {
	c := r.groups[rec.group]
	if c == nil {
		c = r.newGroup(rec.group, rec.sequence-1)
	}
	if rec.sequence != c.sequence+1 {
		r.gap(m, off, c, rec.sequence-1)
	}
	c.sequence = rec.sequence
	c.seen = r.loss.count
	if rec.mark == MarkForget {
		delete(r.groups, rec.group)
		return
	}
	applied := c.apply(m, off, rec, verify)
	if !applied {
		c.lose(r.lastDamage(m, off, "an entry has a checksum mismatch"))
	}
}

// gap records that the group's records up to sequence number to are missing.
func (r *replay) gap(m *image, off uint32, c *groupReplay, to uint64) {
	if to > c.sequence {
		r.loss.accounted += to - c.sequence
	} else {
		r.loss.uncounted = true // the sequence went backward, so the group's MarkForget record was lost
	}
	c.sequence = to
	c.lose(r.lastDamage(m, off, "records of the group are missing before this one"))
}

// newGroup adds a group that replay has not seen yet. before is the number of records that the
// group wrote before the current position.
func (r *replay) newGroup(g kv.PartitionID, before uint64) *groupReplay {
	c := &groupReplay{view: NewView(g, nil), damage: -1, seen: r.loss.count}
	r.groups[g] = c
	if r.baseKnown {
		return c // any earlier records are missing, which the caller detects as a gap
	}
	// The group's earlier records may have been in released segments, so they are not a gap. But if
	// recovery has already lost records, some of those may have been this group's.
	c.sequence = before
	if r.loss.count > 0 && before > 0 {
		c.lose(r.loss.damage)
	}
	return c
}

// directory checks the replayed groups against a directory frame. Afterward, all groups and their
// sequence numbers are known.
func (r *replay) directory(m *image, f *frame, ds []directoryEntry) {
	listed := make(map[kv.PartitionID]bool, len(ds))
	flagged := -1
	for i := range ds {
		d := &ds[i]
		listed[d.group] = true
		c := r.groups[d.group]
		if c == nil {
			c = r.newGroup(d.group, d.sequence)
			c.view.base = d.low
		}
		if d.sequence != c.sequence {
			r.gap(m, f.off, c, d.sequence)
		}
		c.flagged = d.damaged
		if d.damaged && c.damage < 0 {
			if flagged < 0 {
				flagged = r.damaged(m.segment, f.off, 0, "an earlier recovery found groups damaged")
			}
			c.lose(flagged)
		}
		c.seen = r.loss.count
		c.replica = d.replica
		c.tombstone = d.tombstone
	}
	// A directory lists every group, so any other was forgotten, even if that record is lost. It
	// also gives each group's sequence number, so all losses up to here now have their owners.
	maps.DeleteFunc(r.groups, func(g kv.PartitionID, _ *groupReplay) bool { return !listed[g] })
	r.baseKnown = true
	r.loss.lost = 0
	r.loss.accounted = 0
	r.loss.uncounted = false
}

// missing records that a segment file is missing.
func (r *replay) missing(segment uint64) {
	d := r.damaged(segment, 0, 0, "the segment's file is missing")
	r.loss.damage = d
	if !r.pos.nextKnown {
		r.lose(d, 0, true)
	}
	r.pos.prevKnown = false
}

func (r *replay) damaged(segment uint64, off, length uint32, reason string) int {
	r.damage = append(r.damage, Damage{Segment: segment, Offset: off, Length: length, Reason: reason})
	return len(r.damage) - 1
}

// lastDamage returns the index of the latest corrupt region. If none was found yet, it adds one.
func (r *replay) lastDamage(m *image, off uint32, reason string) int {
	if len(r.damage) == 0 {
		r.loss.damage = r.damaged(m.segment, off, 0, reason)
	}
	return r.loss.damage
}

func (r *replay) lose(damage int, records uint64, uncounted bool) {
	r.loss.count++
	r.loss.damage = damage
	r.loss.lost += records
	r.loss.uncounted = r.loss.uncounted || uncounted
}

// finish determines which groups are damaged. Missing records that no sequence gap accounts for may
// belong to any group that has no later record.
func (r *replay) finish() (groups []*GroupState, unaccounted bool) {
	unaccounted = r.loss.uncounted || r.loss.lost != r.loss.accounted
	for _, g := range slices.Sorted(maps.Keys(r.groups)) {
		c := r.groups[g]
		if unaccounted && c.seen < r.loss.count {
			c.lose(r.loss.damage)
		}
		gs := &GroupState{Group: g, View: c.view}
		if !c.healthy() {
			// The lost records may have created or removed a replica. Take the highest known IDs,
			// so that the log does not accept one of them again (rule 56).
			st := &c.view.state
			st.replica = max(st.replica, c.directoryReplica())
			st.tombstone = max(st.tombstone, c.tombstone)
			gs.Fault = r.fault(g, c)
		}
		groups = append(groups, gs)
	}
	return groups, unaccounted
}

// directoryReplica returns the group's replica ID according to the last directory frame, or 0 if
// that replica has since been tombstoned.
func (c *groupReplay) directoryReplica() kv.ReplicaID {
	if c.replica <= c.view.state.tombstone {
		return 0
	}
	return c.replica
}

// fault returns the error that prevents the group's replica from starting.
func (r *replay) fault(g kv.PartitionID, c *groupReplay) error {
	if c.damage < 0 {
		c.damage = r.damaged(0, 0, 0, "the group's records are incomplete at the start of the log")
	}
	d := &r.damage[c.damage]
	if i, found := slices.BinarySearchFunc(d.Groups, g, cmp.Compare); !found {
		d.Groups = slices.Insert(d.Groups, i, g)
	}
	return kv.Errorf(kv.Corruption,
		"group %d, replica %d: required log records are lost or damaged (segment %d, offset %d: %s); the last good index is %d; the replica must be replaced by one with a new ID",
		g, c.view.state.replica, d.Segment, d.Offset, d.Reason, c.lastGood)
}
