package route

import "time"

// Timing derives all periods from the support duration D, which the operator has fitted to the
// network (L59).
type Timing struct{ Support time.Duration }

// Tick is the interval between calls of Table.Tick, and between the keepalives of a probe. It equals
// that of heartbeats.
func (t Timing) Tick() time.Duration { return t.Support / 6 }

// Pulse is the shortest interval between two pulses. Every second heartbeat thus gets one. The cap
// keeps pulses well within the timeout of a link (L88).
func (t Timing) Pulse() time.Duration { return min(t.Support/4, time.Second) }

// silent is the time without a pulse after which a route has failed. The promises that it carried
// have expired by then, so nothing is lost by leaving it.
func (t Timing) silent() time.Duration { return t.Support }

// cutOff is the time without a pulse after which no relay is to be expected either.
func (t Timing) cutOff() time.Duration { return max(5*t.Support, 3*time.Second) }

// fresh is the age of the newest pulse up to which a relay vouches for a node. It is so much shorter
// than silent that a node which has stopped is stale at every relay before anyone asks for it.
func (t Timing) fresh() time.Duration { return t.Support / 2 }

// gap is the longest time between two pulses of a steady connection. It is shorter than silent, so
// that a link which barely works is not taken back.
func (t Timing) gap() time.Duration { return 2 * t.Support / 3 }

// settled is how long a direct link must have been steady to be a leg of a route. After a restart or
// a pause of any of the three nodes, it gives the direct link time to come back first.
func (t Timing) settled() time.Duration { return 5 * t.Support / 2 }

// probation is how long a direct probe must be steady after the given number of recent failures of
// the direct link. With the default D, it grows fourfold from 4.8 s to about 5 minutes. Doubling is too
// slow for a link whose brief failures only sometimes outlast D, because its probes often pass.
func (t Timing) probation(failures int) time.Duration {
	return 8 * t.Support << min(2*max(failures-1, 0), doublingsMax)
}

// shunned is how long a relay is not asked again after the given number of recent failures. With the
// default D, it doubles from 0.3 s to about 20 s.
func (t Timing) shunned(failures int) time.Duration {
	return t.Support / 2 << min(max(failures-1, 0), doublingsMax)
}

// memory is how long a failure counts as recent. It exceeds the longest probation, so that a link
// which fails whenever it is used stays at that probation.
func (t Timing) memory() time.Duration { return 2 * t.probation(1+doublingsMax) }

const doublingsMax = 6
