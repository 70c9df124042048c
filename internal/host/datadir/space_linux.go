package datadir

import (
	"cmp"
	"syscall"
)

// blockBytes returns the unit in which s counts blocks. Bsize is only the preferred size of a transfer,
// which is 256 times as large on virtiofs.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(cmp.Or(s.Frsize, s.Bsize)) }
