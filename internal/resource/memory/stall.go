package memory

import (
	"sync"
	"time"
)

// stallCheckEvery is the interval at which a Transfer is checked. Its time is counted in checks, so
// that a stall of this process does not count against the client.
const stallCheckEvery = 500 * time.Millisecond

// TransferTimeout returns how long a client may take to send or receive a message of the given size.
// It allows for a long garbage collection in the client, and for a slow network.
func TransferTimeout(bytes int64) time.Duration { return time.Duration(10+bytes/(4<<20)) * time.Second }

// Transfer describes a message to or from a client that holds memory while it is in transit. Its
// functions must not block, and all but Disconnect may be nil.
type Transfer struct {
	Timeout    time.Duration
	Disconnect func()
	Progressed func() bool // reports progress since its last call, which restarts the timeout
	Short      func() bool // reports a shortage of memory that the budget does not show
	Connected  func() bool // the transfer ends once this returns false
	Ended      func()      // called once, when the transfer ends
}

// Watch disconnects the client of t if it exceeds its timeout while memory is short (rule M6). The
// transfer lasts until end is called, which may happen more than once.
func (b *Budget) Watch(t Transfer) (end func()) {
	var mu sync.Mutex
	var timer *time.Timer // nil once the transfer has ended
	var took time.Duration
	endLocked := func() {
		timer.Stop()
		timer = nil
		if t.Ended != nil {
			t.Ended()
		}
	}
	whileActive := func(f func()) func() {
		return func() {
			mu.Lock()
			defer mu.Unlock()
			if timer != nil {
				f()
			}
		}
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(stallCheckEvery, whileActive(func() {
		took += stallCheckEvery
		if t.Progressed != nil && t.Progressed() {
			took = 0
		}
		if took >= t.Timeout && (b.short() || t.Short != nil && t.Short()) {
			t.Disconnect()
		}
		timer.Reset(stallCheckEvery)
		if t.Connected != nil && !t.Connected() {
			endLocked()
		}
	}))
	return whileActive(endLocked)
}

// short reports whether a request is waiting for memory, or the budget is overdrawn.
func (b *Budget) short() bool {
	u := b.Usage()
	return b != nil && (u.Waiting > 0 || u.Used[Page]+u.Used[Bulk] > b.shared+b.floor[Page])
}
