//go:build !cgo

package daemon

// engineOffHeap is false because, without cgo, the engine allocates on the Go heap.
const engineOffHeap = false
