//go:build !linux

package main

// writeBack does nothing, because device counters are read only on Linux.
func writeBack() {}
