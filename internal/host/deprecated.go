package host

import "github.com/kvd-db/kvd/kv"

// Asker is the first release's name for kv.Caller.
//
// Deprecated: Use kv.Caller.
type Asker = kv.Caller

// Heard is the first release's name for Observed.
//
// Deprecated: Use Observed.
func (h *Host) Heard() kv.Timestamp { return h.Observed() }
