package core

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// holds is which timestamps open snapshots want to read (docs/adr/0015).
//
// Its only clock is the oracle's limit, which moves by entries that this leader has committed in its own term. In a leader
// that was deposed and does not know it, the limit stands still: no hold lapses, and no request is answered. So
// its promises stay true, whatever clocks do, and a client that gets no answer to its renewal goes to the new leader.
//
// Invariants:
//   - A ceiling is never above a hold that has not lapsed, unless that is older than HoldMax.
//   - A hold is accepted only at or above every ceiling sent before, so a ceiling is a promise for ever.
//   - A new leader sends no ceiling before all clients had the time to renew the holds of earlier leaders.
type holds struct {
	env    *leaderEnv
	state  *state
	oracle *oracle
	admin  *adminRequests

	since   kv.Timestamp // when this leadership began, or cluster time last stepped
	open    []hold       // rising in both fields: one that came later and is lower hides those before
	ceiling kv.Timestamp // the highest one sent
	waiting []waitingHold
}

// hold keeps a timestamp until the limit has gone on by holdLapse.
type hold struct {
	from kv.Timestamp // the limit when it was asked for
	at   kv.Timestamp
}

// waitingHold is answered when an extension is applied that was proposed after it came: this leader
// still led when it came.
type waitingHold struct {
	request *pendingRequest
	above   kv.Timestamp // the newest bound asked for before
}

const (
	// holdLapse is in the oracle's time. Clients renew every five seconds; the rest is for finding
	// the core's leader.
	holdTTL = 5 * time.Minute
	// holdSlack is how young a snapshot may be and need no hold. Nothing is collected sooner anyway.
	holdSlack = kv.RetentionMin
)

// restart begins all waits again after cluster time has jumped to now: clients have had no time to
// renew or to ask for their holds (rule T9).
func (h *holds) restart(now kv.Timestamp) {
	h.since = max(h.since, now)
	for i := range h.open {
		h.open[i].from = max(h.open[i].from, now)
	}
}

// later is d after t in the oracle's time, never before 0.
func addDuration(t kv.Timestamp, d time.Duration) kv.Timestamp {
	return kv.MakeTimestamp(max(t.UnixMillis()+d.Milliseconds(), 0), 0)
}

func (h *holds) add(from, at kv.Timestamp) {
	n := len(h.open)
	if n > 0 && h.open[n-1].from == from && h.open[n-1].at <= at {
		return // it lapses together with a lower one
	}
	for n > 0 && h.open[n-1].at >= at {
		n--
	}
	h.open = append(h.open[:n], hold{from, at})
}

// lowest is the lowest timestamp of all holds, 0 if there is none.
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

// until is when the lowest hold lapses if nobody renews it; holds that have lapsed at the limit are forgotten.
func (h *holds) until(limit kv.Timestamp) kv.Timestamp {
	if h.lowest(limit) == 0 {
		return 0
	}
	return addDuration(h.open[0].from, holdTTL)
}

// advanceCeiling is up to where partitions may collect.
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

// request accepts a hold, which counts at once. Its answer proves that this leader still led when the request came: so
// the client's next renewal reaches a later leader in time.
func (h *holds) request(id RequestID, r *kv.Hold) {
	o := h.oracle
	switch {
	case r.Timestamp == 0:
		h.env.sink.Reply(id, nil, kv.Errorf(kv.Invalid, "a hold must name the timestamp that is to stay readable"))
		return
	case r.Timestamp > h.state.bound:
		h.env.sink.Reply(id, nil, kv.Errorf(kv.Future, "timestamp %v was never granted: nothing is held for it", r.Timestamp))
		return
	}
	if len(h.waiting) >= AdminWaitingMax { // there are fewer requests than that: some were given up
		h.waiting = slices.DeleteFunc(h.waiting, func(x waitingHold) bool { return h.admin.waiting[x.request.id] != x.request })
	}
	w := h.admin.await(&pendingRequest{id: id, label: "hold of " + r.Timestamp.String(), holds: true})
	h.waiting = append(h.waiting, waitingHold{request: w, above: max(o.limit, o.asked)})
	h.add(max(o.limit, h.since), max(r.Timestamp, h.ceiling))
}

// replyConfirmed follows an extension of the bound that this leader has proposed in its term.
func (h *holds) replyConfirmed() {
	limit := h.oracle.limit
	kept := h.waiting[:0]
	for _, w := range h.waiting {
		switch {
		case h.admin.waiting[w.request.id] != w.request: // it was given up
		case limit <= w.above:
			kept = append(kept, w)
		default:
			h.admin.reply(w.request, &kv.AdminResponse{Hold: &kv.HoldAnswer{Oldest: h.ceiling}}, nil)
		}
	}
	clear(h.waiting[len(kept):])
	h.waiting = kept
}
