package router

import (
	"time"

	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
)

const (
	// timestampWaitMin is how long a first read waits for its timestamp after the keys have been
	// read, unless the node is known to be slow. It exceeds the round trip between any two regions.
	timestampWaitMin = 500 * time.Millisecond
	// timestampWaitMax limits the wait for a slow node, and so the delay if that node dies. It is
	// below attemptTimeoutMin, so that a late response can still arrive.
	timestampWaitMax = 2 * time.Second
	// timestampWaitFactor is the margin over the longest recent wait.
	timestampWaitFactor = 4
	// oracleBackoff is how long the router remembers that a node was slow or failed to serve a
	// timestamp. The node may be unreachable from this client.
	oracleBackoff = 10 * time.Second
)

// timestampSource tells a node that serves timestamps slowly from one that serves none. Reads
// without such a timestamp cost more, so avoiding a slow node would deepen an overload.
type timestampSource struct {
	avoidedUntil time.Time
	late         <-chan delivery // of the overdue request for which the node is avoided, or nil
	batched      bool            // that request is a batched one

	wait      time.Duration // replaces timestampWaitMin until slowUntil
	slowUntil time.Time
}

// timeout returns how long to wait for a timestamp.
func (s *timestampSource) timeout(now time.Time) time.Duration {
	if now.Before(s.slowUntil) {
		return s.wait
	}
	return timestampWaitMin
}

// slow records a response that the client had to wait for.
func (s *timestampSource) slow(now time.Time, waited time.Duration) {
	s.avoidedUntil = time.Time{}
	s.late = nil
	if wait := min(timestampWaitFactor*waited, timestampWaitMax); wait >= s.timeout(now) {
		s.wait = wait
		s.slowUntil = now.Add(oracleBackoff)
	}
}

// avoid pauses requests after d has failed. If d is only overdue, it stays in flight, and its response
// ends the pause. d is nil if no request was sent.
func (s *timestampSource) avoid(now time.Time, d *timestampRequest) {
	if s.avoided(now) {
		return
	}
	s.avoidedUntil = now.Add(oracleBackoff)
	s.late = nil
	if d != nil && d.overdue {
		s.late = d.call.delivered
		s.batched = d.batched()
		d.kept = true
	}
}

func (s *timestampSource) avoided(now time.Time) bool {
	if !now.Before(s.avoidedUntil) {
		return false
	}
	select {
	case x := <-s.late:
		if x.how == responded || isBusyOracle(x, s.batched) {
			s.slow(now, timestampWaitMax)
			return false
		}
	default:
	}
	return true
}

// isBusyOracle reports whether the core's leader has shed a request. A batched request gets the same
// error from a node that is cut off from the oracle.
func isBusyOracle(x delivery, batched bool) bool {
	return !batched && x.how == errored && wire.DecodeError(x.body).Kind == kv.Unavailable
}
