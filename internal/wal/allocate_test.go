package wal

import (
	"bytes"
	"os"
	"testing"
)

// A segment has its size and reads as zeros, whether its blocks were written or only allocated.
func TestSegmentForLargeWritesIsBlank(t *testing.T) {
	const size = 2 << 20
	s := &segments{fs: OSFS{}, dir: t.TempDir(), fault: &fault{}}
	if err := os.WriteFile(s.path(prepareName), []byte("left by a crash"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, write := range []int{1 << 20, 100} {
		for range 1000 {
			s.wrote(write)
		}
		if large := s.writeBytes.Load() >= largeWriteBytes; large != (write > largeWriteBytes) {
			t.Errorf("writes of %d bytes count as %d", write, s.writeBytes.Load())
		}
		f, err := s.zeroFile(prepareName, size)
		if err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
		if got, err := os.ReadFile(s.path(prepareName)); err != nil || !bytes.Equal(got, make([]byte, size)) {
			t.Errorf("after writes of %d bytes: %d bytes, %v", write, len(got), err)
		}
	}
}

// pageFile counts the writes that end inside a page which no earlier write has touched.
type pageFile struct {
	File
	end, partial int64
}

func (f *pageFile) WriteAt(p []byte, off int64) (int, error) {
	end := off + int64(len(p))
	if end > f.end && end%pageBytes != 0 {
		f.partial++
	}
	f.end = max(f.end, end)
	return f.File.WriteAt(p, off)
}

func TestNewPagesAreWrittenWhole(t *testing.T) {
	l := newTestLog(t)
	l.write(true, creation(1))
	f := &pageFile{File: l.log.end.segment.file, end: int64(l.log.end.off+pageBytes-1) &^ (pageBytes - 1)}
	l.log.end.segment.file = f
	first := f.end
	for range 10 {
		l.write(true, entry(1, l.views[1].LastIndex()+1, 5, string(make([]byte, 1500))))
	}
	if f.end == first || f.partial > 0 {
		t.Errorf("%d writes up to offset %d would make the kernel read a page", f.partial, f.end)
	}
}
