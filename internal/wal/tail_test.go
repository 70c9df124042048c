package wal

import (
	"bytes"
	"compress/flate"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// lastBatch returns a log that was not closed, and the frame of its last write, which spans four
// sectors. If recycled is set, that write lies in a file that has held other records before.
func lastBatch(t *testing.T, recycled bool) (*testLog, frame) {
	l := newTestLog(t)
	l.write(true, creation(1), creation(2))
	for i := kv.LogIndex(1); recycled && l.log.Stats().Segment < 4; i++ {
		l.write(true, entry(2, i, 1, strings.Repeat("old", 100)))
		hard := &HardState{Term: kv.Term(i)}
		l.write(true, Append{Group: 1, HardState: hard}, Append{Group: 2, HardState: hard, LowWater: i})
		if err := releaseAndRemove(l.log, l.log.Stats().Segment); err != nil {
			t.Fatal(err)
		}
	}
	l.write(true, entry(1, 1, 1, "first"))
	from, _ := l.frame(entry(1, 2, 1, strings.Repeat("acknowledged", 130)+"\x00"))
	frames := l.frames(l.log.Stats().Segment)
	return l, frames[slices.IndexFunc(frames, func(f frame) bool { return f.off == from })]
}

// after returns a copy of the log that was opened again after a crash and a change of its last segment.
func (l *testLog) after(mode CrashMode, change func(c *testLog, segment uint64)) *testLog {
	c := *l
	c.fs = l.fs.Clone()
	c.opt.FS = c.fs
	c.fs.Crash(nil, mode)
	change(&c, l.log.Stats().Segment)
	c.reopen()
	return &c
}

// A changed bit in the last write is never taken for a torn write, even if a power loss has removed the
// mark frame after it. The verdict survives later writes and restarts.
func TestDamageOfTheLastWrite(t *testing.T) {
	for _, recycled := range []bool{false, true} {
		l, f := lastBatch(t, recycled)
		for _, mode := range []CrashMode{CrashKeep, CrashLose} {
			for bit := int64(f.off) * 8; bit < int64(f.end())*8; bit += 61 {
				c := l.after(mode, func(c *testLog, n uint64) {
					if err := c.fs.FlipBit(c.segment(n), bit); err != nil {
						t.Fatal(err)
					}
				})
				for i := range kv.ReplicaID(2) {
					if c.rec.Find(1).Fault == nil && c.views[1].LastIndex() != 2 || len(c.rec.Damage) == 0 || c.rec.Torn != (Position{}) {
						t.Fatalf("recycled %v, crash %v, byte %d of the frame, start %d: %+v", recycled, mode, bit/8-int64(f.off), i, c.rec)
					}
					c.write(true, creation(kv.PartitionID(3+i)))
					c.reopen()
				}
			}
		}
	}
}

// After a crash of the process alone, even damage that looks like a torn write is detected.
func TestZerosInTheLastWrite(t *testing.T) {
	l, f := lastBatch(t, false)
	sector := (f.off + 2*sectorBytes) &^ (sectorBytes - 1)
	l.after(CrashKeep, func(c *testLog, n uint64) { c.zero(n, sector, sector+sectorBytes) }).wantFaulty("a lost sector", 1)
}

// Whatever a crash can leave of a write is cut without damage, and is kept in a file.
func TestTornTailIsKept(t *testing.T) {
	for _, recycled := range []bool{false, true} {
		l, f := lastBatch(t, recycled)
		var losses [][2]uint32
		for off := f.off &^ (sectorBytes - 1); off < f.end()-2*alignBytes; off += sectorBytes {
			losses = append(losses, [2]uint32{max(off, f.off), off + sectorBytes})
		}
		for off := f.off + 8; off < f.end()-alignBytes; off++ { // a short write
			losses = append(losses, [2]uint32{off, f.end()})
		}
		for _, lost := range losses {
			var tail []byte
			c := l.after(CrashLose, func(c *testLog, n uint64) {
				c.zero(n, lost[0], lost[1])
				tail = bytes.Clone(bytes.TrimRight(c.fs.names[c.segment(n)].disk[f.off:], "\x00"))
			})
			if len(c.rec.Damage) > 0 || c.views[1].LastIndex() != 1 || c.rec.Torn.Offset != f.off {
				t.Fatalf("recycled %v, without %v of [%d, %d): %+v", recycled, lost, f.off, f.end(), c.rec)
			}
			c.fs.Crash(nil, CrashLose)
			if kept := c.fs.names[c.rec.TornCopy]; kept == nil || !bytes.Equal(kept.disk, tail) {
				t.Fatalf("without %v, the file %q does not hold the tail", lost, c.rec.TornCopy)
			}
			if c.reopen().Torn != (Position{}) {
				t.Fatalf("without %v, the log is cut again at %+v", lost, c.rec.Torn)
			}
		}
	}
}

// Releases up to 0.6.0 reuse segments as they are, so stale data can take the place of a torn sector.
func TestTornTailOverStaleData(t *testing.T) {
	l, f := lastBatch(t, false)
	sector := (f.off + sectorBytes) &^ (sectorBytes - 1)
	c := l.after(CrashLose, func(c *testLog, n uint64) {
		c.zero(n, headerUsed-uint32(len(headerZeroed)), headerUsed)
		c.invert(n, sector, sector+sectorBytes)
	})
	if len(c.rec.Damage) > 0 || c.rec.Torn.Offset != f.off || c.rec.Torn.Len != f.end()-f.off {
		t.Fatalf("%+v", c.rec)
	}
}

func TestCopiesOfTornTailsAreBounded(t *testing.T) {
	l := newTestLog(t)
	l.write(true, creation(1))
	tear := func() string {
		l.fs.FailWrite(1, 100, syscall.ENOSPC)
		l.wantKind(second(l.log.Write([]Append{entry(1, 1, 1, strings.Repeat("x", 100))}, true)), kv.DiskFull, "a short write")
		return l.reopen().TornCopy
	}
	var paths []string
	for range tornMax + 3 {
		paths = append(paths, tear())
	}
	for i, path := range paths {
		if kept := l.fs.FileSize(path) > 0; kept != (i >= 3) {
			t.Errorf("copy %d, %q, is kept: %v", i, path, kept)
		}
	}
	l.fs.SetCapacity(1)
	if path := tear(); path != "" || l.rec.Torn == (Position{}) {
		t.Errorf("on a full disk: %+v", l.rec)
	}
}

// A crash can lose the mark frame after a sync, and keep the next write.
func TestLostMarkIsNoDamage(t *testing.T) {
	l := newTestLog(t)
	l.write(true, creation(1))
	l.write(true, entry(1, 1, 1, "synced"))
	l.write(false, entry(1, 2, 1, "unsynced"))
	for seed := range uint64(20) {
		c := *l
		c.fs = l.fs.Clone()
		c.opt.FS = c.fs
		c.fs.Crash(rand.New(rand.NewPCG(seed, 0)), CrashTorn)
		c.reopen()
		c.write(true, creation(2))
		if len(c.reopen().Damage) > 0 {
			t.Fatalf("seed %d: %v", seed, c.rec.Damage)
		}
	}
}

// The reserve must occupy its size on a filesystem that compresses, also if an earlier release made it.
func TestReserveIsIncompressible(t *testing.T) {
	const size = 4 * fillBytes
	l := newTestLog(t)
	l.close()
	if _, err := l.log.files.zeroFile(reserveName, size); err != nil {
		t.Fatal(err)
	}
	l.opt.SpareBytes = size
	l.reopen()
	content := l.fs.names["/log/reserve"].disk
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed)
	if _, err := w.Write(content); err != nil || w.Close() != nil || packed.Len() < size || bytes.Count(content, content[:64]) != 1 {
		t.Fatalf("a reserve of %d bytes compresses to %d: %v", size, packed.Len(), err)
	}
}
