// Package slowio tests real processes with slow disks, also in combination with leader changes,
// restarts and restores. It uses strace to delay their fsync calls. Two tests have a thin link instead.
package slowio
