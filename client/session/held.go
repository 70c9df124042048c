package session

import (
	"math"

	"github.com/kvd-db/kvd/kv"
)

// Held is when keys were as they were read: at each timestamp from Since to Until. Answers to reads of newest versions are one
// state if there is a timestamp at which all of them held (rule D11).
type Held struct{ Since, Until kv.Timestamp }

// Always is when nothing was read yet.
var Always = Held{Until: math.MaxUint64}

// Never is when an answer says nothing about that.
var Never = Held{Since: math.MaxUint64}

// HeldBy is what the answer to a read of newest versions says. Observed is what the client had observed when it sent the
// request: all that was granted by then is in the answer, whether the node had heard of it or not.
func HeldBy(a *kv.Response, observed kv.Timestamp) Held {
	h := Held{Since: a.Since, Until: max(a.Timestamp, observed)}
	switch {
	case a.Since == 0 || h.Until == 0:
		return Never
	case len(a.Found) == 1: // one key held at its own version, too
		h.Until = max(h.Until, h.Since)
	}
	return h
}

// Latest is the latest timestamp that a snapshot may get whose first read held during h, given the
// timestamp that was drawn beside that read (rule D13). Both were granted before the read returned.
func (h Held) Latest(drawn kv.Timestamp) kv.Timestamp { return max(drawn, h.Until) }

// And is when both held.
func (h Held) And(o Held) Held {
	return Held{Since: max(h.Since, o.Since), Until: min(h.Until, o.Until)}
}

// Empty reports whether there is no such timestamp.
func (h Held) Empty() bool { return h.Since > h.Until }
