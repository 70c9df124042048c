//go:build cgo

package daemon

// engineOffHeap is true because the engine uses the C allocator, whose memory Go's garbage
// collector and memory limit do not account for.
const engineOffHeap = true
