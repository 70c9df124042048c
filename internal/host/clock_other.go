//go:build !linux && !darwin

package host

import "github.com/kvd-db/kvd/kv"

func systemClock() (func() kv.Instant, bool) { return nil, false }

// synchronizedSeconds reports that the state of the time service is unknown on this platform.
func synchronizedSeconds() (seconds int64, ok bool) { return 0, false }
