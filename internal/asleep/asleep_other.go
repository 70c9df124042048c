//go:build !linux && !darwin

package asleep

import "time"

// Total returns 0, so that other systems rely on Go's monotonic clock alone.
func Total() time.Duration { return 0 }
