// Package slow tests real processes with slow disks. It uses strace to delay their fsync calls.
package slow
