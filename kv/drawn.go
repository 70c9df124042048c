package kv

import "time"

// Drawn is a timestamp of known age. A timestamp is allocated after it was requested (rule B1), so
// the time since that request limits how far cluster time has advanced beyond it. The zero value
// means that the age is unknown.
type Drawn struct {
	Timestamp Timestamp
	Age       time.Duration // time since the request to the oracle, on the requester's monotonic clock
}
