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
