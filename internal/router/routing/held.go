package routing

import (
	"math"

	"github.com/kvd-db/kvd/kv"
)

// Held is the validity interval of a read: the keys had the values read at every timestamp from
// Since to Until. Several reads of the newest versions form a consistent state if their intervals
// overlap (rule D11).
type Held struct{ Since, Until kv.Timestamp }

// Always is the validity interval before anything has been read.
var Always = Held{Until: math.MaxUint64}

// Never is the empty interval, used when a response reports no interval.
var Never = Held{Since: math.MaxUint64}

// HeldBy returns the validity interval of a response to a read of the newest versions. observed is
// the client's observed timestamp when it sent the request. The response reflects all commits up to
// that timestamp, even if the node had not observed it.
//
// Since can exceed Until, because the read may see a version that is newer than any timestamp
// observed at its arrival. One key is certainly valid at its own version. Several keys are not: if
// the read sees a at 12, a write of b at 11 may have started too late for the read to wait for it.
func HeldBy(a *kv.Response, observed kv.Timestamp) Held {
	h := Held{Since: a.Since, Until: max(a.Timestamp, observed)}
	switch {
	case a.Since == 0 || h.Until == 0:
		return Never
	case len(a.Found) == 1: // a single key is also valid at its own version
		h.Until = max(h.Until, h.Since)
	}
	return h
}

// Latest returns the upper bound for the timestamp of a snapshot whose first read was valid during
// h: the later of h.Until and drawn, the timestamp that was requested along with that read. Both
// were allocated before the read returned, so the snapshot sees no commit that begins afterwards
// (rule D13).
func (h Held) Latest(drawn kv.Timestamp) kv.Timestamp { return max(drawn, h.Until) }

// And returns the intersection of two intervals.
func (h Held) And(o Held) Held {
	return Held{Since: max(h.Since, o.Since), Until: min(h.Until, o.Until)}
}

// UpTo returns the part of the interval up to until, or all of it if until is 0.
func (h Held) UpTo(until kv.Timestamp) Held {
	if until != 0 {
		h.Until = min(h.Until, until)
	}
	return h
}

// Empty reports whether the interval contains no timestamp.
func (h Held) Empty() bool { return h.Since > h.Until }
