package admission

// growStack grows the goroutine's stack to the 16 KiB that a call needs. The garbage collector
// shrinks the stacks of idle workers, and growing one takes time for each frame on it, so it is
// cheapest before the handler has started.
//
//go:noinline
func growStack(use bool) byte {
	if !use { // the frame is reserved in any case, and this avoids zeroing it
		return 0
	}
	var frame [8 << 10]byte
	return first(&frame)
}

//go:noinline
func first(frame *[8 << 10]byte) byte { return frame[0] }
