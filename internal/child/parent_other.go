//go:build !linux

package child

import (
	"os/exec"
	"syscall"
)

// EndWithParent does nothing on this platform: only Linux can signal a process when its parent
// dies.
func EndWithParent(*exec.Cmd, syscall.Signal) {}
