//go:build !linux

package host

import "runtime"

// yield lets other runnable goroutines run first.
func yield() { runtime.Gosched() }
