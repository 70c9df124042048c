package daemon

import (
	"os"
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
)

// testWallClock lets tests skew the wall clock of one process. If the file DATA.clock exists at
// startup, it returns a clock that is offset by the duration in that file. It returns nil
// otherwise, and in every build without the invariants tag.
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
