package session

import "github.com/kvd-db/kvd/kv"

// Answered: the node did what it was asked. The timestamp that it has observed goes to Session.Observe first,
// here as for Refused.
func (c *Retrier) Answered(a *kv.Response) Action {
	if c.state != stateSent {
		return c.misused("Answered")
	}
	c.attempt.inFlight = false
	if a.Term != 0 {
		c.s.Map.LearnLeader(c.req.Partition, c.node, a.Term)
	}
	if c.op.Request.Outcome != nil && a.Outcome == kv.OutcomeUnknown {
		return c.backoff(kv.Errorf(kv.Unavailable, "the outcome of %s cannot be had now", c.op.Request.Outcome.ID))
	}
	c.state = stateDone
	c.freeSlot()
	return Action{Kind: Done, Response: a}
}

// Lost: the copy was sent, or may have been, and its answer will not come.
func (c *Retrier) Lost(why *kv.Error) Action {
	if c.state != stateSent {
		return c.misused("Lost")
	}
	c.attempt.inFlight, c.attempt.maybeExecuted = false, true
	c.s.Map.ForgetLeader(c.req.Partition, c.node)
	if c.Near() {
		return c.nextNear(why)
	}
	if c.Once() && !c.hasID() {
		return c.end(why)
	}
	return c.backoff(why)
}

// Refused: the node answered with an error, or the caller could not send at all, which is
// Unavailable: both as the kind says.
func (c *Retrier) Refused(e *kv.Error) Action {
	if c.state != stateSent {
		return c.misused("Refused")
	}
	c.attempt.inFlight = false
	if c.Near() && c.refusedNear(e) {
		return c.nextNear(e)
	}
	switch e.Kind {
	case kv.NotLeader:
		return c.notLeader(e)
	case kv.WrongPartition:
		return c.wrongPartition(e)
	case kv.Unavailable, kv.DiskFull: // a node with a full disk gives its leaderships away
		if e.What == kv.QuotaLimit || e.What == kv.SpaceLimit { // the same at every node, but an earlier copy may have passed it
			return c.end(e)
		}
		if e.What != kv.MemoryLimit { // a node that is short of memory still leads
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
		// The copy may or may not be executed; the same one again finds out.
		c.attempt.maybeExecuted = true
		c.s.Map.ForgetLeader(c.req.Partition, c.node)
		if c.Once() && !c.hasID() {
			return c.end(e)
		}
		return c.backoff(e)
	case kv.NotFound:
		return c.notFound(e)
	case kv.Conflict, kv.Expectation, kv.TooOld:
		if !c.querying() {
			return c.fail(e) // about the name: final, whatever copies there were
		}
	case kv.Corruption:
		if c.querying() { // the damaged replica stops, and another one will lead
			return c.backoff(e)
		}
	case kv.Internal:
		c.attempt.maybeExecuted = true
		if c.hasID() { // it may be an I/O error of that node, and a receipt tells the outcome
			return c.backoff(e)
		}
	}
	return c.end(e)
}

// notLeader: nothing was done there.
func (c *Retrier) notLeader(e *kv.Error) Action {
	if c.learnLeader(e) {
		return c.redirect(e)
	}
	return c.backoff(e)
}

// learnLeader takes over who leads by the word of a node that does not; false: it is of no help.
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
		// It points to the leader of an older term than a known one: believe neither.
		c.s.Map.ForgetLeader(p, c.node)
		return false
	}
	return true
}

// wrongPartition: nothing was done there; the answer brings news. Of a commit with parts any of
// its partitions may have refused: unless a copy was lost, nothing will ever be done under its name, and
// it is split again.
func (c *Retrier) wrongPartition(e *kv.Error) Action {
	news := false
	for _, d := range e.Descriptors {
		if !c.s.Map.LearnDescriptor(d) {
			continue
		}
		news = true
		if _, here := d.ReplicaOn(c.node); here && e.Partition == c.req.Partition && d.Partition != e.Partition {
			c.s.Map.LearnLeader(d.Partition, c.node, 0) // what is split off is led by the same node at first
		}
	}
	c.allowResplit()
	if news {
		return c.redirect(e)
	}
	c.tries.last = e
	if c.tries.redirects++; c.tries.redirects > redirectsMax {
		return c.backoff(e)
	}
	return c.refresh()
}

// splitAgain lets a commit with parts that was refused without being done be split anew. If a copy
// was lost, only its own name may go on.
func (c *Retrier) allowResplit() {
	if c.attempt.split && !c.attempt.maybeExecuted && !c.op.Named {
		c.resetAttempt()
	}
}

// notFound: the node knows no such partition. The map may be old, once.
func (c *Retrier) notFound(e *kv.Error) Action {
	if c.tries.refreshed {
		return c.end(e)
	}
	c.allowResplit()
	c.tries.last = e
	return c.refresh()
}

// dead: the name will never be executed, so the commit goes on under a new one (rule I4).
// A leader of an older term than the name's says so too, but another copy may be with the
// leader of the right term: that answer is no proof.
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
	if e.Kind == kv.Aborted && len(q.Parts) > 0 {
		c.s.SendAlone() // it may be because of the copies that went ahead
	}
	if c.op.Named {
		return c.fail(e)
	}
	return c.retryWithNewID(e)
}

// goOnRenamed goes on under a new name, after the old one is finally dead.
func (c *Retrier) retryWithNewID(why *kv.Error) Action {
	c.resetAttempt()
	return c.redirect(why)
}

func (c *Retrier) learnTerm(e *kv.Error) {
	leader := c.node
	if e.Leader != 0 {
		leader = e.Leader
	}
	if !c.s.Map.LearnLeader(c.req.Partition, leader, e.Term) {
		// The term that the map has is no leader's, or this one's: the next name takes the answer's.
		c.s.Map.correctTerm(c.req.Partition, leader, e.Term)
	}
}

// expired: the name is older than the outcome horizon. It was not executed now; if a copy
// may have been before, nobody knows any more.
func (c *Retrier) expired(e *kv.Error) Action {
	q := c.req.Commit
	if q == nil || c.attempt.maybeExecuted || c.op.Named || c.s.observed <= q.AsOf {
		return c.end(e)
	}
	return c.retryWithNewID(e)
}

// Unsent: the caller took the copy back before any of it left; Ended follows.
func (c *Retrier) Unsent() { c.attempt.inFlight = false }

// Ended: nobody waits any more. The result says whether the request may have been done.
func (c *Retrier) Ended(why *kv.Error) Action {
	if c.state == stateDone {
		return c.misused("Ended")
	}
	c.forgetUnresponsiveLeader(why)
	if last := c.tries.last; last != nil && why.Kind == kv.Timeout && (c.readOnly() || !c.attempt.inFlight) {
		switch last.Kind {
		case kv.Unavailable, kv.NotLeader:
			why = &kv.Error{Kind: kv.Unavailable, Late: true, Partition: last.Partition, Message: why.Message + "; the newest answer was: " + last.Message}
		case kv.DiskFull:
			full := *last
			full.Late, why = true, &full
		default:
			late := *why
			late.Message, why = why.Message+"; the newest answer was: "+last.Message, &late
		}
	}
	return c.end(why)
}

// reads reports whether the request changes nothing, as far as it was sent.
func (c *Retrier) readOnly() bool {
	return c.req == nil || !atMostOnce(&c.op.Request) && !c.req.Writes()
}

// end is the end by an error that is not about the name: if a copy may have been executed,
// the outcome is not known.
func (c *Retrier) end(e *kv.Error) Action {
	if c.readOnly() || !c.attempt.maybeExecuted && !c.attempt.inFlight {
		return c.fail(e)
	}
	if e.Kind == kv.Invalid && !c.querying() {
		return c.fail(e) // every node refuses every copy, whereas a limit may depend on the node
	}
	ambiguous := &kv.Error{Kind: kv.Ambiguous, Late: e.Late || e.Kind == kv.Timeout, Partition: c.req.Partition}
	if q := c.req.Commit; q != nil {
		ambiguous.ID, ambiguous.Message = q.ID, "the commit may or may not have happened; its last news: "+e.Error()
	} else {
		ambiguous.Message = "it may or may not have been done, look before you try again: " + e.Error()
	}
	return c.fail(ambiguous)
}
