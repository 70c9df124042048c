//go:build cgo

package main

// engineOutside: the engine allocates with the C library, and Go's collector and its limit do not know of it.
const engineOffHeap = true
