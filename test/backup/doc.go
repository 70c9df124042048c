// Package backup tests and benchmarks kvcli backup and restore on real processes.
package backup
