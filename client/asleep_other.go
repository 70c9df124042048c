//go:build !linux && !darwin

package client

import "time"

// timeAsleep returns 0, so that other systems rely on Go's monotonic clock alone.
func timeAsleep() time.Duration { return 0 }
