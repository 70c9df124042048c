package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func (l *testLog) end() string { return filepath.Join(l.opt.Dir, EndName) }

// withoutEnd takes away what says how far the log went, as if the writes since had never been synced.
func (l *testLog) withoutEnd() {
	l.Helper()
	if err := l.fs.Remove(l.end()); err != nil {
		l.Fatal(err)
	}
}

// threeSegments is a log of the groups 1 and 2 that ends in its third segment.
func threeSegments(t *testing.T) *testLog {
	l := newTestLog(t)
	l.write(true, creation(1), creation(2))
	l.roll(1, 1)
	l.roll(1, l.views[1].LastIndex()+1)
	if s := l.log.Stats().Segment; s != 3 {
		t.Fatalf("the log is in segment %d", s)
	}
	return l
}

// shortLog opens a log whose newest segments are gone, and says what is wrong if it is not told who lost something.
func shortLog(t *testing.T, closed bool, gone ...uint64) error {
	l := threeSegments(t)
	if closed {
		l.close()
	}
	for _, n := range gone {
		if err := l.fs.Remove(l.segment(n)); err != nil {
			return err
		}
	}
	for range 2 {
		l.reopen()
		if got := faulty(l.rec); !slices.Equal(got, []kv.PartitionID{1, 2}) || l.rec.Missing == 0 || !l.rec.Unaccounted {
			return fmt.Errorf("closed %v, without the segments %v: groups %v are damaged, %d records missing: %v", closed, gone, got, l.rec.Missing, l.rec.Damage)
		}
		l.close()
	}
	return nil
}

// A log that has lost its newest segments is damaged, whether it was closed or not.
func TestNewestSegmentsAreMissed(t *testing.T) {
	for _, closed := range []bool{false, true} {
		for _, gone := range [][]uint64{{3}, {2, 3}} {
			if err := shortLog(t, closed, gone...); err != nil {
				t.Error(err)
			}
		}
	}
}

// Once something is written to such a log, it is the log itself that remembers, for as long as a replica that
// lost something has not begun a new life.
func TestMissingEndIsRemembered(t *testing.T) {
	l := threeSegments(t)
	if err := l.fs.Remove(l.segment(3)); err != nil {
		t.Fatal(err)
	}
	l.reopen()
	again := creation(1)
	again.Mark.Replica = 2
	l.write(true, again, entry(1, 1, 1, "new life"))
	l.withoutEnd()
	l.reopen()
	l.wantFaulty("after the first write", 2)
	l.roll(1, 2)
	l.withoutEnd()
	l.reopen()
	l.wantFaulty("after the next segment has begun", 2)
	if l.data(1, 1) != "new life" {
		t.Error("the new replica has lost its log")
	}
}

// An operator who knows that the lost part is nowhere takes the file away: the log is what is there.
func TestMissingEndIsAccepted(t *testing.T) {
	l := threeSegments(t)
	if err := l.fs.Remove(l.segment(3)); err != nil {
		t.Fatal(err)
	}
	l.reopen()
	l.close()
	l.withoutEnd()
	l.reopen()
	l.wantFaulty("without the file")
	l.write(true, entry(1, l.views[1].LastIndex()+1, 1, "on"))
	l.reopen()
	l.wantFaulty("after the log went on")
}

// What the file says is true for ever: one that is older than the log, since an older program wrote meanwhile, or
// that is gone, or torn, makes no difference to a log that is whole.
func TestStaleEnd(t *testing.T) {
	l := threeSegments(t)
	old := slices.Clone(l.fs.names[l.end()].view)
	l.roll(1, l.views[1].LastIndex()+1)
	l.close()
	torn := slices.Clone(l.fs.names[l.end()].view)
	for name, content := range map[string][]byte{
		"older": old, "empty": {}, "zeros": make([]byte, len(old)), "first torn": append(make([]byte, 100), torn[100:]...),
		"second torn": append(slices.Clone(torn[:endSlotStride]), make([]byte, endSlotStride)...),
	} {
		file, err := l.fs.Create(l.end())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := file.WriteAt(content, 0); err != nil {
			t.Fatal(err)
		}
		l.reopen()
		l.wantFaulty(name)
		l.write(true, entry(1, l.views[1].LastIndex()+1, 1, name))
		l.reopen()
		l.wantFaulty(name + ", after a write")
		if next := l.log.endFile.written.next; next != l.log.end.next {
			t.Errorf("%s: the file says %d, the log goes on at %d", name, next, l.log.end.next)
		}
		l.close()
	}
}

// A disk without space for the file, or on which it cannot be written, does not hold back what was written.
func TestEndOnFullDisk(t *testing.T) {
	l := newTestLog(t)
	l.fs.SetCapacity(l.fs.Used())
	l.write(true, creation(1))
	if l.log.endFile.file != nil {
		t.Fatal("there was space")
	}
	l.fs.SetCapacity(0)
	l.roll(1, 1)
	if l.log.endFile.written.segment != 2 {
		t.Errorf("with space the file says %+v", l.log.endFile.written)
	}
}

func TestEndOfAnother(t *testing.T) {
	l := newTestLog(t)
	l.write(true, creation(1))
	l.close()
	f := durableEnd{segment: 1, next: 100}
	newer := f.encode(l.opt.StoreID)
	newer[11] = endVersion + 1
	sum := checksum(0, newer[:40])
	newer[40], newer[41], newer[42], newer[43] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
	for kind, b := range map[kv.Kind][]byte{kv.Invalid: f.encode(l.opt.StoreID + 1), kv.Denied: newer} {
		if err := l.fs.Overwrite(l.end(), 0, b); err != nil {
			t.Fatal(err)
		}
		_, _, err := Open(l.opt)
		l.wantKind(err, kind, "an end of another store, or of a newer program")
	}
}

func FuzzDecodeEnd(f *testing.F) {
	f.Add(durableEnd{segment: 3, next: 77}.encode(9))
	f.Add([]byte(endMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= endSlotBytes { // let the fuzzer past the checksum
			sum := checksum(0, b[:40])
			b = append(slices.Clone(b[:40]), byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum))
		}
		x, version, store, ok := decodeDurableEnd(b)
		if !ok {
			return
		}
		if again, _, _, ok := decodeDurableEnd(x.encode(store)); !ok || again != x {
			t.Fatalf("version %d: %+v became %+v", version, x, again)
		}
	})
}

// readCounter counts the bytes that are read from the files that it opens.
type readCounter struct {
	FS
	bytes int
}

type countedFile struct {
	File
	counter *readCounter
}

func (c *readCounter) Open(path string) (File, error) {
	f, err := c.FS.Open(path)
	return countedFile{f, c}, err
}

func (f countedFile) ReadAt(p []byte, off int64) (int, error) {
	f.counter.bytes += len(p)
	return f.File.ReadAt(p, off)
}

// TestPreparedSegmentIsReadOnlyIfNeeded opens a log after a crash, first with an unused second
// segment, and then with one whose beginning is lost and which the end file does not know.
func TestPreparedSegmentIsReadOnlyIfNeeded(t *testing.T) {
	l := &testLog{TB: t, fs: NewMemFS(), views: map[kv.PartitionID]*View{}}
	reads := &readCounter{FS: l.fs}
	l.opt = Options{FS: reads, Dir: "/log", StoreID: 9, SegmentBytes: 4 * peekBytes}
	var err error
	if l.log, l.rec, err = Create(l.opt); err != nil {
		t.Fatal(err)
	}
	l.write(true, creation(1))
	if err := l.log.PrepareNext(); err != nil {
		t.Fatal(err)
	}
	l.reopen()
	if l.wantFaulty("unused"); reads.bytes > 6*peekBytes {
		t.Errorf("opening read %d bytes of two segments of %d", reads.bytes, l.opt.SegmentBytes)
	}

	outdated := slices.Clone(l.fs.names[l.end()].view)
	for l.log.end.segment.number < 2 || l.log.end.off < 3*peekBytes {
		l.write(true, entry(1, l.views[1].LastIndex()+1, 1, string(make([]byte, peekBytes/4))))
	}
	if err := errors.Join(l.fs.Overwrite(l.end(), 0, outdated), l.fs.Overwrite(l.segment(2), headerBytes, make([]byte, 2*peekBytes))); err != nil {
		t.Fatal(err)
	}
	l.reopen()
	l.wantFaulty("beginning lost", 1)
}
