package partition

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
)

func (cs *commits) respondToOutcomeWaiters(c *commit) {
	for t := c.outcomeWaiters; t != nil; t = t.Duplicate {
		cs.outcomes.respondCommitted(t, c.timestamp, nil)
	}
	c.outcomeWaiters = nil
}

func (cs *commits) respondAbortedToOutcomeWaiters(c *commit, err *kv.Error) {
	for t := c.outcomeWaiters; t != nil; t = t.Duplicate {
		cs.outcomes.respondAborted(t, err)
	}
	c.outcomeWaiters = nil
}

// respondToAll sends a success response to every request that waits for the commit.
func (cs *commits) respondToAll(c *commit) {
	var res results
	if c.results != nil {
		res = *c.results
	}
	// Keep the timing for later duplicates only if the client requested it, because results are
	// retained for a long time.
	res.timing = c.timer.Timing()
	if c.timer != nil && !c.timer.Unasked {
		c.results = new(res)
	}
	for t := c.tickets; t != nil; t = t.Duplicate {
		cs.outcomes.respondCommitted(t, c.timestamp, &res)
	}
	c.tickets = nil
}

// await makes request id wait for the outcome of a running commit. If more than
// Options.DuplicatesMax requests wait, the oldest fails as ambiguous.
func (cs *commits) await(c *commit, t *lead.Ticket, id RequestID) {
	cs.requests.Add(t, id, c)
	copies := 1
	end := &c.tickets
	for *end != nil {
		end = &(*end).Duplicate
		copies++
	}
	*end = t
	if copies > cs.opts.DuplicatesMax {
		oldest := c.tickets
		c.tickets = oldest.Duplicate
		cs.requests.Answer(oldest, nil, cs.ambiguous(c, "too many retries of it are waiting"))
	}
}

func (cs *commits) ambiguous(c *commit, why string) *kv.Error {
	e := kv.Errorf(kv.Ambiguous, "commit %v may or may not have happened because %s; query its outcome", c.req.ID, why)
	e.Partition = cs.id
	e.ID = c.req.ID
	return e
}

// leave removes a ticket from the commit's wait lists.
func (c *commit) leave(t *lead.Ticket) {
	for _, list := range []**lead.Ticket{&c.tickets, &c.outcomeWaiters} {
		for p := list; *p != nil; p = &(*p).Duplicate {
			if *p == t {
				*p = t.Duplicate
				return
			}
		}
	}
}

// Canceled aborts the commit once no duplicate waits for it. From phaseQueued on, only the log can
// decide the outcome, so the commit continues without a client.
func (c *commit) Canceled(t *lead.Ticket) {
	c.leave(t)
	if c.tickets == nil && c.phase < phaseQueued {
		c.in.abort(c, c.in.aborted(c.req.ID))
	}
}

func (c *commit) Expired(t *lead.Ticket) {
	c.leave(t)
	switch {
	case c.phase >= phaseQueued && t.Outcome:
		c.in.sink.Reply(t.ID, nil, c.in.waitedTooLong())
		return
	case c.phase >= phaseQueued:
		c.in.sink.Reply(t.ID, nil, c.in.ambiguous(c, "its log entry was not committed in time"))
		return
	}
	err := kv.Errorf(kv.Aborted, "commit %v waited too long in partition %d", c.req.ID, c.in.id).
		WithRemedy("; retry it with a new ID")
	err.Partition = c.in.id
	err = c.addTiming(err)
	c.in.outcomes.respondAborted(t, err)
	c.in.abort(c, err)
}

// Deposed reports an ambiguous outcome only if the command has reached the log, where a successor
// may still commit it. A command that is merely queued is discarded with this leader's state. An
// outcome query is safe to repeat, so it is always sent on to the successor.
func (c *commit) Deposed(t *lead.Ticket, leader kv.NodeID, term kv.Term) *kv.Error {
	if c.phase >= phaseProposed && !t.Outcome {
		return c.in.ambiguous(c, "the leader that proposed it was replaced")
	}
	return c.in.partition.notLeader(leader, term)
}
