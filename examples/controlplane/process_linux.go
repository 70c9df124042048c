package main

import "syscall"

// endWithParent makes the kernel kill a child if the demo dies without stopping it.
func endWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
