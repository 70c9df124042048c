package wal

import (
	"bytes"
	"path/filepath"
	"testing"
)

// TestImageSkipsZeros: an image equals its file, with zeros before, between and behind the data.
func TestImageSkipsZeros(t *testing.T) {
	const chunk, size = 2 << 20, 6<<20 + 100
	for _, at := range [][]int{nil, {0}, {chunk - 1}, {5, 2 * chunk}, {size - 1}} {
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
			m.read(uncached(f), size, buf)
			searched := size - m.zeroTail
			if !bytes.Equal(m.data, content) || m.incomplete || searched <= last || buf == nil && searched > last+1+chunk {
				t.Errorf("data at %v: the image differs, or %d bytes would be searched", at, searched)
			}
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
