// Package slow tests real processes whose disks are slow. strace delays their syncs.
package slow
