package main

import "syscall"

// writeBack flushes all dirty pages to disk.
func writeBack() { syscall.Sync() }
