//go:build !cgo

package main

// engineOutside is false: all memory is Go's.
const engineOffHeap = false
