package job

import (
	"syscall"

	"golang.org/x/sys/unix"
)

func adoptOrphans() bool { return false }

func programAttributes() *syscall.SysProcAttr { return nil }

func processes() (all []process) {
	table, _ := unix.SysctlKinfoProcSlice("kern.proc.all")
	for i := range table {
		all = append(all, process{int(table[i].Proc.P_pid), int(table[i].Eproc.Ppid)})
	}
	return all
}

// environment returns the arguments and environment of a process, or nothing if it has exited or
// belongs to another user.
func environment(pid int) []byte {
	b, _ := unix.SysctlRaw("kern.procargs2", pid)
	return b
}
