//go:build !linux

package pace

import "runtime"

// Yield lets other runnable goroutines run first.
func Yield() { runtime.Gosched() }
