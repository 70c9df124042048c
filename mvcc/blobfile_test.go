package mvcc

import (
	"bufio"
	"bytes"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// smallDisk is a file that cannot reserve more than its room, and must not be written beyond what is reserved.
type smallDisk struct {
	vfs.File
	room, reserved int64
	content        []byte
}

func (d *smallDisk) Preallocate(off, n int64) error {
	if off+n > d.room {
		return syscall.ENOSPC
	}
	d.reserved = off + n
	return nil
}

func (d *smallDisk) Write(p []byte) (int, error) {
	if d.content = append(d.content, p...); int64(len(d.content)) > d.reserved {
		return 0, syscall.EIO
	}
	return len(p), nil
}

func (d *smallDisk) Sync() error { return nil }

func TestFullDiskShowsBeforeABlobFileIsFinished(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	finished, refused := 0, 0
	for range 200 {
		disk := &smallDisk{room: blobTailBytes + rng.Int64N(1<<20)}
		f := &blobFile{File: disk, health: &health{}}
		must(t, f.reserve(blobTailBytes))
		w := bufio.NewWriter(f) // as Pebble does
		var want []byte
		var err error
		for n := rng.IntN(60); n >= 0 && err == nil; n-- {
			value := bytes.Repeat([]byte{byte(n)}, 1+rng.IntN(1+n*1000))
			want = append(want, value...)
			_, err = w.Write(value)
		}
		if noSpace(err) {
			refused++
			continue
		}
		must(t, w.Flush())
		must(t, f.Sync())
		if finished++; !bytes.Equal(disk.content, want) {
			t.Fatalf("%d bytes were written, the file has %d, or others", len(want), len(disk.content))
		}
	}
	if finished < 20 || refused < 20 {
		t.Errorf("%d files were finished, %d refused", finished, refused)
	}
}
