// Package backup tests and benchmarks kvcli backup, restore and import on real processes.
package backup
