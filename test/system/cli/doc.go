// Package cli tests on real processes that kvcli and kvd have no harmful side effects: a job
// terminates when it loses its lock, files survive a power failure, and a benchmark does not
// overwrite other data. It also tests kvcli's prompt on a real terminal.
package cli
