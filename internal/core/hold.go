package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// holds tracks GC holds, the timestamps at which open snapshots still need to read (rule J4).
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

	since   kv.Timestamp         // start of this leadership, or the last forward step of cluster time
	open    []hold               // without a holder; ascending by request time and timestamp
	named   map[uint64]namedHold // by holder
	paused  kv.Timestamp         // the ceiling does not rise until the limit has passed this
	ceiling kv.Timestamp         // highest upper bound for GC thresholds sent so far
	ended   kv.Timestamp         // an admin has ended the holds on this timestamp
	waiting []waitingHold
}

// hold keeps a timestamp readable until the oracle's limit, the upper bound on the timestamps that
// it may grant, has advanced by holdTTL.
type hold struct {
	from  kv.Timestamp // the oracle's limit when the hold was requested, from which its TTL counts
	at    kv.Timestamp
	owner string
}

// before orders holds by timestamp. Among equal ones, the hold that expires last comes first, and
// the owner breaks the remaining ties.
func (x hold) before(y hold) bool {
	return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(y.from, x.from), cmp.Compare(x.owner, y.owner)) < 0
}

// namedHold is the latest request of a holder. A release is kept with the timestamp 0, so that a
// delayed renewal cannot undo it.
type namedHold struct {
	hold
	sequence uint64
}

// waitingHold is a hold request that waits for the oracle's timestamp bound to be raised by a
// command proposed after its arrival. Once applied, that command proves that this node was still
// the leader when the request arrived.
type waitingHold struct {
	request *pendingRequest
	above   kv.Timestamp // highest bound proposed before the request arrived
	oldest  kv.Timestamp // above the request's timestamp if that was refused, otherwise 0
}

const (
	// holdTTL is the lifetime of a hold, in the oracle's time. Clients renew every five seconds;
	// the remainder gives them time to find the core's leader.
	holdTTL = 5 * time.Minute
	// holdSlack is the age up to which a snapshot needs no hold, because no version is collected
	// sooner than that.
	holdSlack = kv.RetentionMin
	// holdersMax limits the holds that can be released. Further ones last for holdTTL.
	holdersMax = 4096
	// refusalPause covers a few renewals. A client without a holder may keep asking for timestamps
	// that cannot be held, in place of its younger snapshots.
	refusalPause = holdTTL / 10
)

// restart resets all expiry timers after cluster time has stepped to now. Clients had no time to
// request or renew holds during the step, so it must not expire any snapshot (rule T9).
func (h *holds) restart(now kv.Timestamp) {
	h.since = max(h.since, now)
	for i := range h.open {
		h.open[i].from = max(h.open[i].from, now)
	}
	for id, x := range h.named { // iteration order does not matter
		x.from = max(x.from, now)
		h.named[id] = x
	}
}

// addDuration returns t+d, truncated to a millisecond and clamped at 0.
func addDuration(t kv.Timestamp, d time.Duration) kv.Timestamp {
	return kv.MakeTimestamp(max(t.UnixMillis()+d.Milliseconds(), 0), 0)
}

// add stores a hold without a holder. It first removes the holds on the same or a higher timestamp,
// because the new one protects at least as much for at least as long. The list therefore ascends in
// both expiry and timestamp, and its first entry is the lowest hold.
func (h *holds) add(from, at kv.Timestamp, owner string) {
	n := len(h.open)
	if n > 0 && h.open[n-1].from == from && h.open[n-1].at <= at {
		return // covered by a lower hold that expires at the same time
	}
	for n > 0 && h.open[n-1].at >= at {
		n--
	}
	h.open = append(h.open[:n], hold{from, at, owner})
}

// oldest discards the holds that have expired at limit, and returns the one with the lowest
// timestamp. It is zero if there is none.
func (h *holds) oldest(limit kv.Timestamp) (first hold) {
	expired := func(x hold) bool { return addDuration(x.from, holdTTL) < limit }
	h.open = slices.DeleteFunc(h.open, expired)
	if len(h.open) > 0 {
		first = h.open[0]
	}
	for id, x := range h.named { // iteration order does not matter
		switch {
		case expired(x.hold):
			delete(h.named, id)
		case x.at == 0:
		case first.at == 0 || x.before(first):
			first = x.hold
		}
	}
	return first
}

// lowest returns the lowest timestamp that is held at limit, or 0.
func (h *holds) lowest(limit kv.Timestamp) kv.Timestamp { return h.oldest(limit).at }

// until returns the time at which the lowest hold expires unless it is renewed, or 0 if there is no
// hold.
func (h *holds) until(limit kv.Timestamp) kv.Timestamp {
	if x := h.oldest(limit); x.at != 0 {
		return addDuration(x.from, holdTTL)
	}
	return 0
}

// advanceCeiling raises the ceiling, the upper bound for all GC thresholds, as far as the holds
// allow, and returns it. It returns 0 while clients may still be renewing holds from before this
// leadership or the last forward step of cluster time.
func (h *holds) advanceCeiling() kv.Timestamp {
	limit := h.oracle.limit
	if limit == 0 || limit < addDuration(h.since, holdTTL) {
		return 0
	}
	c, at := addDuration(limit, -holdSlack), h.lowest(limit)
	if limit <= h.paused && h.ceiling != 0 {
		at = h.ceiling
	}
	if at != 0 {
		// The ceiling stops at the lowest hold. If that is older than HoldMax, the ceiling passes
		// it, but only up to that age, because the same hold may also stand for younger snapshots.
		c = min(c, max(at, h.ago(h.env.opts.HoldMax, at)))
	}
	h.ceiling = max(h.ceiling, c)
	return h.ceiling
}

// ago returns the timestamp d before the limit, not counting the steps of cluster time since at.
func (h *holds) ago(d time.Duration, at kv.Timestamp) kv.Timestamp {
	stepped := (&kv.ClusterTime{Steps: h.state.time.steps}).SteppedSince(at)
	return addDuration(addDuration(max(h.oracle.limit, h.since), -stepped), -d)
}

// tooLate reports whether a request asks for history that some keyspace may no longer retain, and
// that no hold has protected so far. A new leader cannot tell that from its ceiling.
func (h *holds) tooLate(r *kv.Hold) bool {
	if r.Timestamp < h.ceiling {
		return true
	}
	if !r.Late || r.Timestamp >= h.ago(holdSlack, r.Timestamp) {
		return false
	}
	lowest := h.lowest(h.oracle.limit)
	return lowest == 0 || r.Timestamp < lowest
}

// record stores a request, or only renews the client's other holds if the request is refused.
func (h *holds) record(r *kv.Hold, refused bool) {
	from := max(h.oracle.limit, h.since)
	x, known := h.named[r.Holder]
	switch {
	case known && r.Sequence < x.sequence:
		// A later request of this holder has overtaken this one.
	case known || r.Holder != 0 && len(h.named) < holdersMax:
		x.from = from
		x.sequence = r.Sequence
		if !refused {
			x.at = r.Timestamp
			x.owner = r.Owner
		}
		h.named[r.Holder] = x
	case refused:
		h.paused = addDuration(from, refusalPause)
	case r.Timestamp != 0:
		h.add(from, r.Timestamp, r.Owner)
	}
}

// request accepts a hold, which takes effect immediately. The reply is delayed until this node has
// proved that it was still the leader when the request arrived. That guarantees that the client's
// next renewal reaches any later leader in time.
func (h *holds) request(id RequestID, r *kv.Hold) {
	o := h.oracle
	switch {
	case r.End:
		h.end(id, r.Timestamp)
		return
	case r.Timestamp == 0 && r.Holder != 0:
		h.record(r, false)
		h.env.sink.Reply(id, &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: h.ceiling}}, nil)
		return
	case r.Timestamp == 0:
		h.env.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a hold must specify the timestamp to keep readable"))
		return
	case r.Timestamp == h.ended:
		h.env.sink.Reply(id, &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: max(h.ceiling, h.ended+1)}}, nil)
		return
	case r.Timestamp > h.state.bound:
		h.env.sink.Reply(id, nil, kv.Errorf(kv.Future,
			"cannot hold timestamp %v: it was never granted by the timestamp oracle; use a timestamp that the cluster has issued",
			r.Timestamp))
		return
	}
	if len(h.waiting) >= AdminWaitingMax { // only canceled requests can make the list this long
		h.waiting = slices.DeleteFunc(h.waiting, func(x waitingHold) bool { return !h.admin.isWaiting(x.request) })
	}
	w := h.admin.await(&pendingRequest{id: id, label: "hold of " + r.Timestamp.String(), holds: true})
	waiting := waitingHold{request: w, above: max(o.limit, o.proposed)}
	if h.tooLate(r) {
		waiting.oldest = r.Timestamp + 1
	}
	h.waiting = append(h.waiting, waiting)
	h.record(r, waiting.oldest != 0)
}

// end refuses to renew the oldest holds. They are not deleted, because they also cover the younger
// snapshots of their clients, which report those after the refusal.
func (h *holds) end(id RequestID, at kv.Timestamp) {
	if at == 0 || at != h.ended && at != h.lowest(h.oracle.limit) {
		h.env.sink.Reply(id, nil, kv.Errorf(kv.NotFound,
			"timestamp %v is not the oldest that is held; kvcli status shows that as held", at))
		return
	}
	h.ended = at
	h.env.sink.Reply(id, &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: max(h.ceiling, at+1)}}, nil)
}

// replyConfirmed replies to the hold requests that a newly applied bound extension of this term has
// confirmed.
func (h *holds) replyConfirmed() {
	limit := h.oracle.limit
	kept := h.waiting[:0]
	for _, w := range h.waiting {
		switch {
		case !h.admin.isWaiting(w.request): // the request was canceled
		case limit <= w.above:
			kept = append(kept, w)
		default:
			h.admin.reply(w.request, &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: max(h.ceiling, w.oldest)}}, nil)
		}
	}
	clear(h.waiting[len(kept):])
	h.waiting = kept
}
