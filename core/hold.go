package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// holds tracks GC holds, the timestamps at which open snapshots still need to read (docs/adr/0015).
// From them it derives the ceiling, the highest timestamp up to which partitions may collect old
// versions.
//
// Its only clock is the oracle's limit, which advances only through entries that this leader
// commits in its own term. On a deposed leader that still believes it leads, the limit stops: no
// hold expires, and no request gets a reply. The leader's promises therefore remain valid
// regardless of clock behavior, and a client whose renewal gets no reply moves on to the new
// leader.
//
// Invariants:
//   - A ceiling never exceeds an unexpired hold, unless the hold is older than HoldMax.
//   - A hold is accepted only at or above all ceilings already sent, so a ceiling is permanent.
//   - A new leader sends no ceiling until clients have had time to renew their earlier holds.
type holds struct {
	env    *leaderEnv
	state  *state
	oracle *oracle
	admin  *adminRequests

	since   kv.Timestamp // start of this leadership, or the last forward step of cluster time
	open    []hold       // ascending by request time and timestamp; a newer, lower hold replaces older ones
	ceiling kv.Timestamp // highest upper bound for GC thresholds sent so far
	waiting []waitingHold
}

// hold keeps a timestamp readable until the oracle's limit, the upper bound on the timestamps that
// it may grant, has advanced by holdTTL.
type hold struct {
	from kv.Timestamp // the oracle's limit when the hold was requested, from which its TTL counts
	at   kv.Timestamp
}

// waitingHold is a hold request that waits for the oracle's timestamp bound to be raised by a
// command proposed after its arrival. Once applied, that command proves that this node was still
// the leader when the request arrived.
type waitingHold struct {
	request *pendingRequest
	above   kv.Timestamp // highest bound proposed before the request arrived
}

const (
	// holdTTL is the lifetime of a hold, in the oracle's time. Clients renew every five seconds;
	// the remainder gives them time to find the core's leader.
	holdTTL = 5 * time.Minute
	// holdSlack is the age up to which a snapshot needs no hold, because no version is collected
	// sooner than that.
	holdSlack = kv.RetentionMin
)

// restart resets all expiry timers after cluster time has stepped to now. Clients had no time to
// request or renew holds during the step, so it must not expire any snapshot (rule T9).
func (h *holds) restart(now kv.Timestamp) {
	h.since = max(h.since, now)
	for i := range h.open {
		h.open[i].from = max(h.open[i].from, now)
	}
}

// addDuration returns t+d, truncated to a millisecond and clamped at 0.
func addDuration(t kv.Timestamp, d time.Duration) kv.Timestamp {
	return kv.MakeTimestamp(max(t.UnixMillis()+d.Milliseconds(), 0), 0)
}

func (h *holds) add(from, at kv.Timestamp) {
	n := len(h.open)
	if n > 0 && h.open[n-1].from == from && h.open[n-1].at <= at {
		return // covered by a lower hold that expires at the same time
	}
	for n > 0 && h.open[n-1].at >= at {
		n--
	}
	h.open = append(h.open[:n], hold{from, at})
}

// lowest discards the holds that have expired at limit, and returns the lowest remaining timestamp,
// or 0 if there is none.
func (h *holds) lowest(limit kv.Timestamp) kv.Timestamp {
	n := 0
	for n < len(h.open) && addDuration(h.open[n].from, holdTTL) < limit {
		n++
	}
	h.open = append(h.open[:0], h.open[n:]...)
	if len(h.open) == 0 {
		return 0
	}
	return h.open[0].at
}

// until returns the time at which the lowest hold expires unless it is renewed, or 0 if there is no
// hold. It discards the holds that have expired at limit.
func (h *holds) until(limit kv.Timestamp) kv.Timestamp {
	if h.lowest(limit) == 0 {
		return 0
	}
	return addDuration(h.open[0].from, holdTTL)
}

// advanceCeiling raises the ceiling, the upper bound for all GC thresholds, as far as the holds
// allow, and returns it. It returns 0 while clients may still be renewing holds from before this
// leadership or the last forward step of cluster time.
func (h *holds) advanceCeiling() kv.Timestamp {
	limit := h.oracle.limit
	if limit == 0 || limit < addDuration(h.since, holdTTL) {
		return 0
	}
	c := addDuration(limit, -holdSlack)
	if at := h.lowest(limit); at != 0 {
		stepped := (&kv.ClusterTime{Steps: h.state.time.steps}).SteppedSince(at)
		c = min(c, max(at, addDuration(addDuration(limit, -stepped), -h.env.opts.HoldMax)))
	}
	h.ceiling = max(h.ceiling, c)
	return h.ceiling
}

// request accepts a hold, which takes effect immediately. The reply is delayed until this node has
// proved that it was still the leader when the request arrived. That guarantees that the client's
// next renewal reaches any later leader in time.
func (h *holds) request(id RequestID, r *kv.Hold) {
	o := h.oracle
	switch {
	case r.Timestamp == 0:
		h.env.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a hold must specify the timestamp to keep readable"))
		return
	case r.Timestamp > h.state.bound:
		h.env.sink.Reply(id, nil, kv.Errorf(kv.Future, "cannot hold timestamp %v: it was never granted by the timestamp oracle; use a timestamp that the cluster has issued", r.Timestamp))
		return
	}
	if len(h.waiting) >= AdminWaitingMax { // only canceled requests can make the list this long
		h.waiting = slices.DeleteFunc(h.waiting, func(x waitingHold) bool { return h.admin.waiting[x.request.id] != x.request })
	}
	w := h.admin.await(&pendingRequest{id: id, label: "hold of " + r.Timestamp.String(), holds: true})
	h.waiting = append(h.waiting, waitingHold{request: w, above: max(o.limit, o.asked)})
	h.add(max(o.limit, h.since), max(r.Timestamp, h.ceiling))
}

// replyConfirmed replies to the hold requests that a newly applied bound extension of this term has
// confirmed.
func (h *holds) replyConfirmed() {
	limit := h.oracle.limit
	kept := h.waiting[:0]
	for _, w := range h.waiting {
		switch {
		case h.admin.waiting[w.request.id] != w.request: // the request was canceled
		case limit <= w.above:
			kept = append(kept, w)
		default:
			h.admin.reply(w.request, &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: h.ceiling}}, nil)
		}
	}
	clear(h.waiting[len(kept):])
	h.waiting = kept
}
