package cluster

import (
	"os/exec"
	"syscall"

	"github.com/kvd-db/kvd/internal/child"
)

// Attributes returns process attributes with which Linux kills a child when the test dies.
//
// Deprecated: Use child.EndWithParent.
func Attributes() *syscall.SysProcAttr {
	var cmd exec.Cmd
	child.EndWithParent(&cmd, syscall.SIGKILL)
	return cmd.SysProcAttr
}
