// Package machine reads Linux statistics about this machine's processes, CPUs, memory and disks.
//
//	/proc/PID/stat, status ──► Process, ResidentBytes     a server's resource usage and child processes
//	/proc/stat ──────────────► CPUTime                    the CPU time of all processes
//	/sys/block ──────────────► DiskPath, DiskCounters     bytes written and number of flushes
//	/proc/cpuinfo, meminfo ──► Hardware                   the hardware on which a figure was measured
//
// The package is stateless: every call reads the files again. Counters only increase, so the
// difference between two readings is the usage in that interval. Without /proc, the functions
// return errors or empty results.
package machine
