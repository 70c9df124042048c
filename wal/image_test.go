package wal

import (
	"bytes"
	"path/filepath"
	"testing"
)

// TestImageSkipsZeros: an image equals its file, with zeros before, between and behind the data.
func TestImageSkipsZeros(t *testing.T) {
	const size = 3<<20 + 100
	for _, at := range [][]int{nil, {0}, {256<<10 - 1}, {5, 1 << 20}, {size - 1}} {
		content, last := make([]byte, size), -1
		for _, last = range at {
			content[last] = 1
		}
		f, err := OSFS{}.Create(filepath.Join(t.TempDir(), "segment"))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(content, 0); err != nil {
			t.Fatal(err)
		}
		for _, buf := range [][]byte{nil, bytes.Repeat([]byte{9}, size)} {
			var m image
			m.read(f, size, buf)
			searched := size - m.zeroTail
			if !bytes.Equal(m.data, content) || m.incomplete || searched <= last || buf == nil && searched > last+1+256<<10 {
				t.Errorf("data at %v: the image differs, or %d bytes would be searched", at, searched)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
