// Package commands tests on real processes that kvcli and kvd do no harm around them: a job ends
// with its lock, files survive a power failure, and a benchmark leaves other data alone.
package commands
