//go:build !linux && !darwin

package job

import "syscall"

// On systems other than Linux and macOS, processes cannot be listed. Only the program itself is
// terminated, not its descendants.

func adoptOrphans() bool { return false }

func programAttributes() *syscall.SysProcAttr { return nil }

func processes() []process { return nil }

func environment(int) []byte { return nil }
