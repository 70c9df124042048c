// Package child runs programs as child processes: kvd nodes, and the servers that benchmarks
// compare kvd with.
//
//	Start ──► Process ── standard error ──► log file
//	             │              └── ready line ──► WaitReady
//	             ├── Signal, Kill, Wait
//	             └── Stop: SIGTERM to several processes, then SIGKILL after a timeout
//
// Each process has one goroutine, which waits for it to exit and then closes its log.
//
// Invariants:
//   - No child outlives its parent. On Linux, the kernel signals the children if the parent dies
//     unexpectedly; other systems have no such mechanism.
//   - Signals reach only the process that was started, never a later process that reuses its PID.
//   - No output is dropped on its way to the log file, and a log file that cannot be written does
//     not stop the child.
//
// Callers decide which programs to run and how to interpret their exit.
package child
