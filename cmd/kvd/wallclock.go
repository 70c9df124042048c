package main

import (
	"os"
	"time"

	"github.com/kvd-db/kvd/invariant"
)

// testWallClock lets tests give a process a wrong wall clock without changing the machine's. If the
// file DATA.clock exists at the start, the clock is off by the duration that it holds. It returns nil
// otherwise, and in every build without the tag invariants.
func testWallClock(data string) func() time.Time {
	if !invariant.Expensive {
		return nil
	}
	path := data + ".clock"
	if _, err := os.Stat(path); err != nil {
		return nil
	}
	return func() time.Time {
		text, _ := os.ReadFile(path)
		offset, _ := time.ParseDuration(string(text)) // 0 if the file is empty
		return time.Now().Add(offset)
	}
}
