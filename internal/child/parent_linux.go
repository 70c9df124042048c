package child

import (
	"os/exec"
	"syscall"
)

// EndWithParent configures cmd, before it is started, to receive the signal s if this process dies
// first. The kernel actually watches the thread that starts the command. Go terminates a thread
// only if a goroutine exits while locked to it, so such a goroutine must not start the command.
func EndWithParent(cmd *exec.Cmd, s syscall.Signal) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = s
}
