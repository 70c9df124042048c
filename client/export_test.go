package client

import (
	"runtime"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/testkit/poll"
)

// Holds is how many timestamps a client has open.
func Holds(c *Client) int { return c.router.Holds() }

// CollectUntil runs the garbage collector until it is done.
func CollectUntil(t *testing.T, done func() bool) {
	t.Helper()
	poll.Within(30*time.Second).Until(t, "the garbage collector finds it", func() bool {
		runtime.GC()
		return done()
	})
}

// SettledMax is how many outcomes a client remembers.
const SettledMax = settledMax
