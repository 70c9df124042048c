//go:build !linux

package main

import "syscall"

// endWithParent returns nil, because only Linux can signal a process when its parent dies.
func endWithParent() *syscall.SysProcAttr { return nil }
