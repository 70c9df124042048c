// Package backup tests and measures kvcli backup and restore on real processes.
package backup
