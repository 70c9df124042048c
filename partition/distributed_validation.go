package partition

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/command"
)

const (
	// validationTimeout limits how long a commit waits for the partitions that it has only read,
	// apart from the round trips. Meanwhile it delays the readers of its writes and the closed
	// timestamp, as a parallel commit does.
	validationTimeout = closingWaitMax
	// validationPause is how long a leader then uses locks for all commits. An unavailable or
	// slow partition thus delays each leader for about a twentieth of the time.
	validationPause = 5 * time.Second
)

// validation coordinates a commit that writes only this partition. The other partitions take no
// locks, and log nothing (rules K3 to K7):
//
//	anchor   lock and validate ─► obtain c ─┐                    ┌─► log the writes at c
//	others                                  └─► unchanged at c? ─┘
//
// If one of them cannot validate its reads, the commit starts over as the embedded two-phase
// commit.
type validation struct {
	*distributedCommit
	left  int // partitions that have not confirmed their reads
	until kv.Instant
}

// validates reports whether q can commit without locks in its other partitions. A long transaction
// takes locks, because starting over would let writers pass its claims and waste its work.
func (co *coordinator) validates(q *kv.Commit) bool {
	needsLocks := func(p kv.Part) bool {
		return len(p.Writes)+len(p.Spans) > 0 || len(p.Reads) > kv.GetManyKeysMax ||
			slices.ContainsFunc(p.Reads, kv.ReadMark.IsCheck)
	}
	if q.Start == 0 || slices.ContainsFunc(q.Parts, needsLocks) || co.observedSince(q.Start) > kv.ClaimTimeoutMax {
		return false
	}
	return co.opts.Commit == Auto && co.sink.Now() >= co.lockUntil
}

func (v *validation) begin() {}

func (v *validation) ready() {
	v.in.table.Lock(&v.c.guard)
	v.in.commits.requestTimestamp(v.c)
}

// timestampReceived sends the validations to the other partitions. The writes are already pending
// versions, so only reads at or above the commit timestamp wait for them (rule K5).
func (v *validation) timestampReceived() bool {
	c, co := v.c, v.in
	c.phase = phaseValidating
	v.left = len(c.req.Parts)
	// One round trip is to the other leader, and one confirms its leadership.
	v.until = co.sink.Now().Add(validationTimeout + co.roundTrips(2))
	co.timestamps.withhold(c.timestamp)
	co.validations = append(co.validations, v)
	v.sendValidations(c.timestamp, v)
	return true
}

// sendValidations has each other partition validate its reads up to at. caller may be nil.
func (v *validation) sendValidations(at kv.Timestamp, caller remoteCaller) {
	c, co := v.c, v.in
	for i, p := range c.req.Parts {
		q := &kv.Read{Keys: make([]kv.Key, len(p.Reads)), Unchanged: c.req.Start, Timestamp: at, Claim: c.guard.Age}
		for j, m := range p.Reads {
			q.Keys[j] = m.Key
		}
		co.remote.send(&kv.Request{
			Partition:  p.Partition,
			Generation: p.Generation,
			Trace:      c.timer != nil && !c.timer.Unasked,
			Read:       q,
		}, caller, i)
	}
}

func (v *validation) running() bool { return v.c.phase == phaseValidating }

func (v *validation) handleResponse(i int, resp *kv.Response, err *kv.Error) {
	c, co := v.c, v.in
	if !v.running() {
		return
	}
	co.timePart(c, i, resp, err)
	switch {
	case err != nil && err.Kind == kv.Conflict:
		co.commits.abort(c, modified(c.req.Parts[i].Partition, err.Key, c.req.Start, c.req.ID, err.ID))
	case err != nil: // a Prepare will either succeed or be rejected with the reason
		v.startOver()
	default:
		v.left--
		if v.left == 0 {
			v.propose()
		}
	}
}

func (v *validation) propose() {
	v.c.phase = phaseQueued
	v.c.timer.Begin(v.in.sink.Now())
	v.in.proposals.Add(v.c)
	// The command is queued by now, so a closed timestamp at or above c covers it, and the entries
	// of the writers that pass the locks follow it in the log (rules K5, K6).
	v.in.timestamps.release(v.c.timestamp)
	v.releaseEarly()
}

// startOver gives up the timestamp and the locks. The locks cannot be kept, because older writers
// have begun to wait for them without a wound.
func (v *validation) startOver() {
	c, co := v.c, v.in
	co.commits.retract(c)
	c.phase = phasePreparing
	c.timestamp = 0
	c.encoded = nil
	c.filled = false
	for t := c.outcomeWaiters; t != nil; t = t.Duplicate {
		co.outcomes.respondUndecided(t)
	}
	c.outcomeWaiters = nil
	if !co.table.Acquire(&c.guard) {
		co.commits.abort(c, co.aborted(c.req.ID))
		return
	}
	v.useLocks()
}

// useLocks continues a preparing commit in two phases.
func (v *validation) useLocks() {
	v.c.coordination = v.distributedCommit
	v.distributedCommit.begin()
}

// expireValidations forgets the validations that have ended, and ends those that have timed out.
func (co *coordinator) expireValidations() {
	now := co.sink.Now()
	co.validations = slices.DeleteFunc(co.validations, func(v *validation) bool {
		if v.running() && now >= v.until {
			co.lockUntil = now.Add(validationPause)
			v.startOver()
		}
		return !v.running()
	})
}

func (v *validation) committed() bool { return true }

// aborted ends the transaction's claims in the other partitions, as the client expects of any
// commit.
func (v *validation) aborted() {
	if v.left == 0 { // no validation has been sent
		v.sendValidations(v.c.req.Start, nil)
	}
}

func (v *validation) waits() bool { return v.running() }

func (v *validation) encodedLen() int { return command.WriteHeaderBytes }

func (v *validation) append(dst []byte) []byte {
	return command.AppendWriteHeader(dst, v.c.req.ID, v.c.req.AsOf, v.c.timestamp)
}
