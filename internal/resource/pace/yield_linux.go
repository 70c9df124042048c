package pace

import "syscall"

// Yield lets other runnable threads and processes use this CPU first. It returns immediately if a
// CPU is idle. Call it before an expensive batched step, such as a sync, so that others can add
// their work to the batch. It uses a raw system call so that the Go scheduler does not hand this
// goroutine's processor to another thread.
func Yield() { _, _, _ = syscall.RawSyscall(syscall.SYS_SCHED_YIELD, 0, 0, 0) }
