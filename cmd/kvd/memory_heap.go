//go:build !cgo

package main

// engineOffHeap is false because, without cgo, the engine allocates on the Go heap.
const engineOffHeap = false
