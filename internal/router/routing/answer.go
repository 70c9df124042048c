package routing

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Answered handles a successful response and returns the next action. Before calling Answered or
// Refused, the caller passes the node's observed timestamp to Session.Observe.
func (c *Retrier) Answered(a *kv.Response) Action {
	if c.state != stateSent {
		return c.misused("Answered")
	}
	c.attempt.inFlight = false
	if a.Term != 0 {
		c.s.Map.LearnLeader(c.req.Partition, c.node, a.Term)
	}
	if c.op.Request.Outcome != nil && a.Outcome == kv.OutcomeUnknown {
		return c.backoff(kv.Errorf(kv.Unavailable, "the outcome of %s is not available yet", c.op.Request.Outcome.ID))
	}
	c.state = stateDone
	c.freeSlot()
	return Action{Kind: Done, Response: a}
}

// Lost handles a request that was sent, or may have been, and will get no response. It returns the
// next action.
func (c *Retrier) Lost(why *kv.Error) Action {
	if c.state != stateSent {
		return c.misused("Lost")
	}
	c.attempt.inFlight = false
	c.attempt.maybeExecuted = true
	if c.Once() && !c.hasID() { // this call cannot try the next replica, so the next call must
		c.s.Map.searchAfter(c.req.Partition, c.node)
	}
	c.s.Map.ForgetLeader(c.req.Partition, c.node)
	if c.Near() {
		return c.nextNear(why)
	}
	if c.Once() && !c.hasID() {
		return c.end(why)
	}
	return c.backoff(why)
}

// Refused handles an error from the node and returns the next action. A caller that could not send
// the request at all passes Unavailable.
func (c *Retrier) Refused(e *kv.Error) Action {
	if c.state != stateSent {
		return c.misused("Refused")
	}
	c.attempt.inFlight = false
	if c.Near() {
		refused := c.refusedNear(e)
		if refused {
			return c.nextNear(e)
		}
	}
	switch e.Kind {
	case kv.NotLeader:
		return c.notLeader(e)
	case kv.WrongPartition:
		return c.wrongPartition(e)
	case kv.Unavailable, kv.DiskFull: // a node with a full disk transfers its leaderships
		// Every node would return this error, so do not retry. An earlier send may still have
		// succeeded, in which case end reports Ambiguous.
		if e.What == kv.QuotaLimit || e.What == kv.SpaceLimit {
			return c.end(e)
		}
		if e.RetryAfter > 0 {
			return c.overloaded(e)
		}
		if OverLimit(e) {
			return c.overLimit(e)
		}
		if e.What != kv.MemoryLimit { // a node that is low on memory is still the leader
			c.s.Map.ForgetLeader(c.req.Partition, c.node)
		}
		return c.backoff(e)
	case kv.StaleTerm, kv.Aborted:
		if c.hasID() {
			return c.idRefused(e)
		}
		return c.idRejected(e)
	case kv.Expired:
		return c.expired(e)
	case kv.Ambiguous, kv.Timeout, kv.Canceled, kv.Closed:
		// The request may have been executed. Resending it unchanged reveals the outcome.
		c.attempt.maybeExecuted = true
		c.s.Map.ForgetLeader(c.req.Partition, c.node)
		if c.Once() && !c.hasID() {
			return c.end(e)
		}
		return c.backoff(e)
	case kv.NotFound:
		return c.notFound(e)
	case kv.Conflict, kv.Expectation, kv.TooOld:
		// The error of a receipt query describes the query, and does not settle the write.
		if !c.querying() {
			return c.fail(e) // the commit's final outcome, even if an earlier response was lost
		}
	case kv.Corruption:
		if c.querying() { // the damaged replica stops, and another becomes leader
			return c.backoff(e)
		}
	case kv.Internal:
		c.attempt.maybeExecuted = true
		if c.hasID() { // possibly a local I/O error, so query the write's stored outcome
			return c.backoff(e)
		}
	}
	return c.end(e)
}

// overloaded handles the refusal of a leader that has too much work, or too much for one key. It follows
// the leader's advice, and spreads the retries over as long again.
func (c *Retrier) overloaded(e *kv.Error) Action {
	c.tries.last = e
	d := e.RetryAfter + time.Duration(c.s.rand.Uint64()%uint64(e.RetryAfter))
	c.stats.Backoff += d
	c.state = stateWaiting
	return Action{Kind: Wait, Delay: d}
}

// OverLimit reports whether e, which may be nil, is the refusal of a user's limit.
func OverLimit(e *kv.Error) bool { return e != nil && e.What == kv.MemoryLimit && e.LimitValue != 0 }

// overLimit handles the refusal of a user's limit (rule U13). The node's queue for the user is full, and
// quick retries would cost it more than serving the requests.
func (c *Retrier) overLimit(e *kv.Error) Action {
	a := c.backoff(e)
	a.Delay += BackoffMax
	c.stats.Backoff += BackoffMax
	return a
}

// notLeader handles NotLeader, which means that the node did not execute the request.
func (c *Retrier) notLeader(e *kv.Error) Action {
	learned := c.learnLeader(e)
	if learned {
		return c.redirect(e)
	}
	return c.backoff(e)
}

// learnLeader updates the map from the leader hint in e. It reports whether the hint is usable.
func (c *Retrier) learnLeader(e *kv.Error) bool {
	p := c.req.Partition
	if e.Leader == 0 || e.Leader == c.node {
		c.s.Map.ForgetLeader(p, c.node)
		return false
	}
	location, ok := c.s.Map.Partition(p)
	term := e.Term
	if ok && term == 0 {
		term = location.Term
	}
	c.s.Map.LearnLeader(p, e.Leader, term)
	if ok && location.Leader == c.node {
		// The hint is from an older term than the map's, so trust neither leader.
		c.s.Map.ForgetLeader(p, c.node)
		return false
	}
	return true
}

// wrongPartition handles WrongPartition, which means that the request was not executed, and learns
// the descriptors in the error. For a commit with parts, the error may come from any of its
// partitions. Unless a response was lost, its ID can then never commit, and it is divided into
// parts again.
func (c *Retrier) wrongPartition(e *kv.Error) Action {
	news := false
	for _, d := range e.Descriptors {
		learned := c.s.Map.LearnDescriptor(d)
		if !learned {
			continue
		}
		news = true
		if _, here := d.ReplicaOn(c.node); here && e.Partition == c.req.Partition && d.Partition != e.Partition {
			c.s.Map.LearnLeader(d.Partition, c.node, 0) // the same node initially leads both halves of a split
		}
	}
	c.allowResplit()
	if news {
		return c.redirect(e)
	}
	c.tries.last = e
	c.tries.redirects++
	if c.tries.redirects > redirectsMax {
		return c.backoff(e)
	}
	return c.refresh()
}

// allowResplit discards the ID of a rejected multi-partition commit, so that its keys are divided
// among the partitions again. If a response was lost, the commit must keep its ID and its division.
func (c *Retrier) allowResplit() {
	if c.attempt.split && !c.attempt.maybeExecuted && !c.op.Named {
		c.resetAttempt()
	}
}

// notFound handles a node's report that the partition does not exist. The map may be outdated, so
// it is refreshed once before the request fails.
func (c *Retrier) notFound(e *kv.Error) Action {
	if c.tries.refreshed {
		return c.end(e)
	}
	c.allowResplit()
	c.tries.last = e
	return c.refresh()
}

// idRejected handles StaleTerm and Aborted, which mean that the ID can never commit, by retrying
// with a new ID (rule I4). A leader of an older term also returns StaleTerm. That proves nothing,
// because an earlier send may have reached the leader of the right term.
func (c *Retrier) idRejected(e *kv.Error) Action {
	q := c.req.Commit
	if q == nil {
		return c.fail(e)
	}
	if e.Kind == kv.StaleTerm {
		if e.Term <= q.Term && c.attempt.maybeExecuted {
			c.s.Map.ForgetLeader(c.req.Partition, c.node)
			return c.backoff(e)
		}
		c.learnTerm(e)
	}
	if c.op.Named {
		return c.fail(e)
	}
	return c.retryWithNewID(e)
}

// retryWithNewID starts a new commit attempt. The old ID must be unable to commit.
func (c *Retrier) retryWithNewID(why *kv.Error) Action {
	c.resetAttempt()
	return c.redirect(why)
}

func (c *Retrier) learnTerm(e *kv.Error) {
	leader := c.node
	if e.Leader != 0 {
		leader = e.Leader
	}
	learned := c.s.Map.LearnLeader(c.req.Partition, leader, e.Term)
	if !learned {
		// The map already has this term, or a later one that is wrong. Use the node's term for the
		// next attempt.
		c.s.Map.correctTerm(c.req.Partition, leader, e.Term)
	}
}

// expired handles a commit that was rejected because it is older than the period for which the
// leader remembers outcomes. This send was not executed. If an earlier send may have been, the
// outcome can no longer be determined.
func (c *Retrier) expired(e *kv.Error) Action {
	q := c.req.Commit
	switch {
	case q == nil || c.attempt.maybeExecuted || c.op.Named:
		return c.end(e)
	case c.s.observed == 0: // after a restart of all nodes, a partition can have a leader before the core
		c.resetAttempt()
		return c.backoff(kv.Errorf(kv.Unavailable, "the cluster has not issued a timestamp since it started"))
	// A new attempt would get the same as-of timestamp, and so the same refusal.
	case c.s.observed <= q.AsOf:
		return c.end(e)
	}
	return c.retryWithNewID(e)
}

// Unsent records that the caller withdrew the request before any of it was sent. The caller must
// then call Ended.
func (c *Retrier) Unsent() { c.attempt.inFlight = false }

// Ended terminates the request because the caller has stopped waiting. The returned error tells
// whether the request may have been executed.
func (c *Retrier) Ended(why *kv.Error) Action {
	if c.state == stateDone {
		return c.misused("Ended")
	}
	c.forgetUnresponsiveLeader(why)
	// The last refusal explains a timeout better than the deadline does. It is not used while a
	// write is in flight, because it describes an earlier send, and this one may yet succeed.
	if last := c.tries.last; last != nil && why.Kind == kv.Timeout && (c.readOnly() || !c.attempt.inFlight) {
		switch last.Kind {
		case kv.Unavailable, kv.NotLeader:
			late := kv.Error{Kind: kv.Unavailable, Late: true, Partition: last.Partition, RetryAfter: last.RetryAfter}
			if last.RetryAfter > 0 {
				late.What = last.What // which tells a hot key from an overload
			}
			why = late.WithMessage("%s; last error: %s", why.Quote(), last.Quote())
		case kv.DiskFull:
			full := *last
			full.Late = true
			why = &full
		default:
			why = why.WithMessage("%s; last error: %s", why.Quote(), last.Quote())
		}
	}
	return c.end(why)
}

// InDoubt reports whether the request is a write that may have been executed.
func (c *Retrier) InDoubt() bool {
	return !c.readOnly() && (c.attempt.maybeExecuted || c.attempt.inFlight)
}

// readOnly reports whether the request has no writes or has not been sent.
func (c *Retrier) readOnly() bool {
	return c.req == nil || !atMostOnce(&c.op.Request) && !c.req.Writes()
}

// end fails the request with an error that does not determine its outcome. If a write may have been
// executed, the error becomes Ambiguous.
func (c *Retrier) end(e *kv.Error) Action {
	if !c.InDoubt() {
		return c.fail(e)
	}
	if e.Kind == kv.Invalid && !c.querying() {
		// Every node rejects an invalid request, so no earlier send was executed. The same is not
		// true of limit errors, because limits can differ between nodes.
		return c.fail(e)
	}
	ambiguous := &kv.Error{Kind: kv.Ambiguous, Late: e.Late || e.Kind == kv.Timeout, Partition: c.req.Partition}
	doubt := "the request may or may not have been executed; check before retrying"
	if q := c.req.Commit; q != nil {
		ambiguous.ID = q.ID
		doubt = "the commit may or may not have happened; last error"
	}
	return c.fail(ambiguous.WithMessage("%s: %v", doubt, e))
}
