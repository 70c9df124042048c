package mvcc

import (
	"bufio"
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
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
		disk := &smallDisk{room: blobTailBytes + rng.Int64N(4*blobPieceBytes)}
		f := &blobFile{File: disk, health: &health{}}
		must(t, f.reserve(blobTailBytes))
		w := bufio.NewWriter(f) // as Pebble does
		var want []byte
		var err error
		for n := rng.IntN(60); n >= 0 && err == nil; n-- {
			value := bytes.Repeat([]byte{byte(n)}, 1+rng.IntN(1+n*4000))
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

// TestBlobFileOnARealDisk: after a sync in the middle of a piece no offset is aligned, and the filesystem refuses direct writes.
func TestBlobFileOnARealDisk(t *testing.T) {
	want := make([]byte, 4*blobPieceBytes+12345)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want) // it never fails
	for _, syncAt := range []int{0, blobPieceBytes + 7, len(want)} {
		path := filepath.Join(t.TempDir(), "000001.blob")
		f, err := vfs.Default.Create(path, vfs.WriteCategoryUnspecified)
		must(t, err)
		f, err = newBlobFile(f, &health{})
		must(t, err)
		for _, part := range [][]byte{want[:syncAt], want[syncAt:]} {
			_, err = f.Write(bytes.Clone(part))
			must(t, err)
			must(t, f.Sync())
		}
		must(t, f.Close())
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
			t.Errorf("with a sync at %d: %d bytes were written, the file has %d, or others: %v", syncAt, len(want), len(got), err)
		}
	}
}
