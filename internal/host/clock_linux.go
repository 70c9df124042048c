package host

import (
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/kvd-db/kvd/kv"
)

// systemClock returns a function that reads MONOTONIC_RAW plus the time spent suspended, or false
// if these clocks are unavailable. A reading costs two system calls, about a microsecond, so the
// clock is read once per event-loop iteration and once per batch of reads.
func systemClock() (func() kv.Instant, bool) {
	var s sleepClock
	if _, err := clockGet(unix.CLOCK_MONOTONIC_RAW); err != nil {
		return nil, false
	}
	if _, err := clockGet(unix.CLOCK_BOOTTIME); err != nil {
		return nil, false
	}
	s.start = time.Now()
	s.bootStart, _ = clockGet(unix.CLOCK_BOOTTIME)
	return s.now, true
}

// synchronizedSeconds returns the kernel's time in seconds since 1970, and whether a time service keeps
// it synchronized. ok is also false if a sandbox forbids the query.
func synchronizedSeconds() (seconds int64, ok bool) {
	var t unix.Timex // without modes, the call changes nothing
	state, err := unix.Adjtimex(&t)
	return int64(t.Time.Sec), err == nil && state != unix.TIME_ERROR
}

type sleepClock struct {
	start     time.Time // provides MONOTONIC without a system call
	bootStart int64     // BOOTTIME at start, ns

	mu     sync.Mutex
	asleep int64 // ns suspended since start; never decreases
}

// now returns the current reading. It reads BOOTTIME between two readings of MONOTONIC. Unless the
// goroutine was descheduled in between, their difference is the time spent suspended, to within
// tolerance.
func (s *sleepClock) now() kv.Instant {
	const (
		tolerance = int64(50 * time.Microsecond)
		triesMax  = 5
	)
	s.mu.Lock()
	defer s.mu.Unlock()
	for range triesMax {
		before := int64(time.Since(s.start))
		boot, err := clockGet(unix.CLOCK_BOOTTIME)
		if err != nil {
			break
		}
		after := int64(time.Since(s.start))
		// Subtracting the later reading can only underestimate the time suspended, so a descheduled
		// goroutine never moves the clock forward. A change below the tolerance is measurement
		// noise; no suspension is that short.
		if d := boot - s.bootStart - after; d > s.asleep+tolerance {
			s.asleep = d
		}
		if after-before < tolerance {
			break
		}
	}
	raw, err := clockGet(unix.CLOCK_MONOTONIC_RAW)
	if err != nil {
		raw = int64(time.Since(s.start))
	}
	return kv.Instant(raw + s.asleep)
}

// clockGet reads a clock. Unlike unix.ClockGettime, it does not tell the scheduler that the call may
// block, which would wake the runtime's monitor thread.
func clockGet(id int32) (int64, error) {
	var t unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&t)), 0); errno != 0 {
		return 0, errno
	}
	return t.Nano(), nil
}
