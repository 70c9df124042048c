package datadir

import (
	"syscall"
	"testing"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	for _, s := range []syscall.Statfs_t{{Bsize: 1 << 20, Frsize: 4096}, {Bsize: 4096}} {
		if got := blockBytes(&s); got != 4096 {
			t.Errorf("a block of %+v has %d bytes", s, got)
		}
	}
}
