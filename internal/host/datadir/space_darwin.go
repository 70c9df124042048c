package datadir

import "syscall"

// blockBytes returns the unit in which s counts blocks.
func blockBytes(s *syscall.Statfs_t) int64 { return int64(s.Bsize) }
