// Package asleep measures the time for which the machine was suspended. Go's clocks and timers omit that
// time on Linux and macOS, but a lease runs out during it (rule L20).
package asleep
