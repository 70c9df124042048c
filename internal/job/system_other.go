//go:build !linux && !darwin

package job

import "syscall"

// On other systems only the program itself is ended.

func adoptOrphans() bool { return false }

func programAttributes() *syscall.SysProcAttr { return nil }

func processes() []process { return nil }

func environment(int) []byte { return nil }
