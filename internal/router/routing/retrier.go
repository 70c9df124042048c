package routing

import (
	"time"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// These constants decide when a retry deviates from the usual path.
const (
	// redirectsMax is the maximum number of consecutive redirects to another node or partition
	// before a backoff. Two nodes may each name the other as the leader.
	redirectsMax = 3
	// refreshEvery is the number of consecutive failures after which the map is refreshed.
	refreshEvery = 3
)

// Op describes the request that a Retrier executes.
type Op struct {
	// Key is the full key that selects the partition. With Before, which is only for reverse scans,
	// the keys just below Key select it, and an empty Key means the end of all keys.
	Key    kv.Key
	Before bool
	// Request has exactly one operation set. The Retrier fills in the partition and generation and,
	// unless Named is set, the ID, Term and AsOf of a commit. It never modifies the data that
	// Request points to.
	Request kv.Request
	// Named means that the caller supplies the commit's ID and term, which the Retrier never
	// replaces. In that case, and for an Outcome request, Request.Partition is the anchor partition
	// that the ID is tied to, or 0 if unknown.
	Named bool
	// FirstID is the ID of a commit's first attempt. If it is zero, a random ID is used.
	FirstID kv.TxID
	// Follows, if set, is the only leadership that may execute the commit, which has read pending versions
	// there (rule F18). Otherwise the commit fails with Conflict.
	Follows Leadership
	// Split allows the keys of a commit to span several partitions, in which case it is sent with
	// Parts. The commit must have a write, and Key is the key of the first write. Without Split,
	// such a commit fails with WrongPartition.
	Split bool
	// Anywhere allows any replica to serve the read. The nearest replicas are tried first
	// (near.go), then the leader.
	Anywhere bool
	// Here is the caller's own node, or 0. If it has a replica, it gets the request first, even if
	// it is not the leader.
	Here kv.NodeID
	// Own is the caller's own node, or 0. If it has a replica, it gets the request when the leader
	// is unknown or has recently sent nothing, so that it can name the current leader.
	Own kv.NodeID
	// Kept means that the recipient may retain the Request even after the Retrier is reused.
	Kept bool
}

// Inside returns a key in the request's keyspace. Key itself may lie outside, because the end key
// of a keyspace is the start key of the next.
func (op *Op) Inside() kv.Key {
	if op.Before {
		return op.Request.Scan.Span.Start
	}
	return op.Key
}

// ActionKind is the kind of action that the caller (package router or the simulator) must perform.
type ActionKind uint8

// These are the actions. The caller reports the result of each through one of the named methods, or
// calls Ended at any time.
const (
	Send    ActionKind = 1 // send Request to Node, then call Answered, Refused or Lost
	Wait    ActionKind = 2 // sleep for Delay, then call Woke
	Refresh ActionKind = 3 // pass Keyspace's topology to Session.LearnAnswer, then call Refreshed
	Done    ActionKind = 4 // Response or Err is the result
)

// Action is the next step that a Retrier asks its caller to perform.
type Action struct {
	Kind     ActionKind
	Node     kv.NodeID
	Request  *kv.Request // must never be modified
	Delay    time.Duration
	Keyspace string // "" means all keyspaces
	Response *kv.Response
	Err      *kv.Error
}

// Stats holds the retry statistics of a request.
type Stats struct {
	Attempts int // number of transaction IDs used by a commit
	Sends    int
	Backoff  time.Duration
}

// Retrier drives one request through its retries. It decides which node to try next, and when.
type Retrier struct {
	s           *Session
	op          Op
	req         *kv.Request // the request as last sent
	node        kv.NodeID   // the node it was last sent to
	nextReplica int         // round-robin position, used when the leader is unknown
	state       retrierState
	attempt     commitAttempt
	write       writeAttempt
	tries       tries
	stats       Stats
	first       inlineStorage
}

// commitAttempt is the state of the current attempt of a commit.
//
// maybeExecuted belongs to the ID, and not to one send. If the first send is lost and the second is
// refused, the first may still commit. A refusal therefore clears the flag only if it proves that
// the ID can never commit.
type commitAttempt struct {
	commit        *kv.Commit     // nil until an ID is assigned
	anchor        kv.PartitionID // partition that the ID is tied to, or 0; also set for an Outcome
	maybeExecuted bool           // a send of this attempt may have been executed
	inFlight      bool           // a send awaits its reply
	split         bool           // the commit has been divided into parts
}

// tries records the failures of a request so far.
type tries struct {
	failures  int // backoffs so far
	redirects int // consecutive redirects
	refreshed bool
	near      nearTries
	last      *kv.Error // most recent retryable error
}

// inlineStorage holds the first request sent. It is usually the only one, which saves allocations.
type inlineStorage struct {
	request kv.Request
	commit  kv.Commit
}

// retrierState identifies the event that the Retrier is waiting for.
type retrierState uint8

const (
	stateNew retrierState = iota
	stateSent
	stateWaiting
	stateRefreshing
	stateDone
)

// Begin starts a request and returns the first action. A finished Retrier may be reused once no
// Request from its actions is referenced any longer.
func (c *Retrier) Begin(s *Session, op Op) Action {
	*c = Retrier{s: s, op: op}
	switch q := &op.Request; {
	case q.Commit != nil:
		c.stats.Attempts = 1
		if op.Split {
			c.op.Key = q.Commit.Writes[0].Key
		}
		if op.Named {
			c.attempt.commit = q.Commit
			c.attempt.anchor = q.Partition
			c.attempt.maybeExecuted = true // the caller chose the ID and may have sent it before
		}
	case q.Outcome != nil:
		c.attempt.anchor = q.Partition
	}
	return c.route()
}

// Stats returns the statistics of the request so far.
func (c *Retrier) Stats() Stats { return c.stats }

// Request returns the request as it was last sent, or nil before the first send. The span of a Scan
// is clamped to its partition.
func (c *Retrier) Request() *kv.Request { return c.req }

// Commit returns the commit with its current ID, and the anchor partition that the ID is tied to.
// It returns nil if no ID has been assigned yet.
func (c *Retrier) Commit() (*kv.Commit, kv.PartitionID) { return c.attempt.commit, c.attempt.anchor }

// Node returns the node that the request was last sent to, or 0 before the first send.
func (c *Retrier) Node() kv.NodeID { return c.node }

// Last returns the most recent retryable error, or nil if there was none.
func (c *Retrier) Last() *kv.Error { return c.tries.last }

// Location returns the map's current entry for the partition that the request was last sent to.
func (c *Retrier) Location() (*Location, bool) {
	if c.req == nil {
		return nil, false
	}
	return c.s.Map.Partition(c.req.Partition)
}

// route decides where the request goes next.
func (c *Retrier) route() Action {
	location, ok := c.s.Map.Find(c.op.Key, c.op.Before)
	if !ok {
		return c.noPartition(c.op.Inside())
	}
	// Partition IDs only grow, so the map is stale: the commit's anchor partition was split off the
	// one found here, which does not know the transaction ID.
	if c.attempt.anchor > location.Descriptor.Partition {
		return c.refreshOrBackoff(kv.Errorf(kv.Unavailable, "partition %d is not in the map yet", c.attempt.anchor))
	}
	// After a split, a commit keeps its ID and its parts if the Retrier chose the ID and a send may
	// have been executed. A new ID could apply it twice, so commitFor turns the next send into a
	// query of the outcome.
	switch split := c.anchorWasSplit(location); {
	case split && c.op.Named:
		// Divide the keys among the partitions again, but keep the caller's ID. That is safe
		// because the commit can execute only in the term that the ID is tied to.
		c.attempt.split = false
	case split && !c.attempt.maybeExecuted:
		c.resetAttempt() // every send was rejected, so the ID was never executed
	}
	if c.leavesLeadership(location) {
		return c.fail(PendingLost(c.op.Key))
	}
	if !c.fits(location) {
		e := kv.Error{Kind: kv.WrongPartition, Descriptors: []*kv.Descriptor{location.Descriptor}}
		return c.end(e.WithMessage("keys span several partitions").WithRemedy("; split the request"))
	}
	node, ok := c.chooseNode(location)
	if !ok {
		return c.refreshOrBackoff(kv.Errorf(kv.Unavailable, "partition %d has no known voter",
			location.Descriptor.Partition))
	}
	if c.op.Split && !c.attempt.split {
		missing := c.splitCommit(location)
		if missing != nil {
			return c.noPartition(missing)
		}
	}
	taken := c.takeSlot(location.Descriptor.Keyspace)
	if !taken {
		return c.backoff(kv.Errorf(kv.Unavailable,
			"this node has %d writes to the keyspace in flight, which is the limit", c.s.Writer.slots).
			WithRemedy(": try again"))
	}
	c.node = node
	c.addressTo(location)
	if invariant.Expensive {
		c.checkAttempt()
	}
	c.state = stateSent
	c.attempt.inFlight = true
	c.stats.Sends++
	return Action{Kind: Send, Node: c.node, Request: c.req}
}

// checkAttempt asserts that the next send of a commit carries the ID, as-of timestamp and term of its
// attempt. With term 0, it only queries the outcome.
func (c *Retrier) checkAttempt() {
	sent, attempt := c.req.Commit, c.attempt.commit
	if sent == nil {
		return
	}
	invariant.Check(sent.ID == attempt.ID && sent.AsOf == attempt.AsOf && (sent.Term == attempt.Term || sent.Term == 0),
		"attempt %v of term %d as of %v is sent as %v of term %d as of %v (rules A1, I6)",
		attempt.ID, attempt.Term, attempt.AsOf, sent.ID, sent.Term, sent.AsOf)
}

// noPartition handles a key for which the map has no partition.
func (c *Retrier) noPartition(key kv.Key) Action {
	if c.state == stateRefreshing && c.s.Map.dropped(key) {
		return c.end(kv.Errorf(kv.NotFound, "keyspace %d has been dropped", key.Keyspace()))
	}
	e := kv.Error{Kind: kv.Unavailable, Key: key}
	return c.refreshOrBackoff(e.WithMessage("no known partition contains the key"))
}

// refreshOrBackoff refreshes the map, or backs off if a refresh has just failed to help.
func (c *Retrier) refreshOrBackoff(why *kv.Error) Action {
	if c.state == stateRefreshing {
		return c.backoff(why)
	}
	c.tries.last = why
	return c.refresh()
}

// chooseNode returns the node for the next send. In order of preference, it picks Op.Here, a nearby
// replica for a follower read, the known leader, Op.Own, or the voters round-robin, leaving the
// node just tried for last.
//
// For the first send, Op.Own also takes precedence over a quiet leader. A request to a stalled
// leader may be lost, whereas a request within the process is cheap.
func (c *Retrier) chooseNode(p *Location) (kv.NodeID, bool) {
	if n := c.here(p); n != 0 {
		return n, true
	}
	if n := c.nearest(p); n != 0 {
		return n, true
	}
	own := c.own(p)
	if p.Leader != 0 && (own == 0 || own == p.Leader || c.stats.Sends > 0 || c.s.Quiet == nil || !c.s.Quiet(p.Leader)) {
		return p.Leader, true
	}
	if own != 0 {
		return own, true
	}
	replicas := p.Descriptor.Replicas
	found := false
	for range replicas {
		r := replicas[(p.first+c.nextReplica)%len(replicas)]
		c.nextReplica++
		if r.Role != kv.RoleVoter {
			continue
		}
		if r.Node != c.node {
			return r.Node, true
		}
		found = true
	}
	// No other voter exists. If the node just tried is one, it gets the request again.
	return c.node, found
}

// fits reports whether the request can be sent to p. Scans always fit because they are clamped, and
// so do commits with Split.
func (c *Retrier) fits(p *Location) bool {
	q := &c.op.Request
	switch {
	case c.op.Split:
		return true
	case q.Commit != nil:
		return containsCommit(p.Descriptor.Span, q.Commit)
	case q.Read != nil:
		for _, k := range q.Read.Keys {
			if !p.Descriptor.Span.Contains(k) {
				return false
			}
		}
		if x := q.Read.Protect; x != nil {
			return containsCommit(p.Descriptor.Span, &kv.Commit{Reads: x.Reads, Spans: x.Spans, Writes: x.Writes})
		}
	}
	return true
}

// addressTo builds the request for partition p. It never modifies a request that was already sent,
// because that may still be in flight.
func (c *Retrier) addressTo(p *Location) {
	d := p.Descriptor
	if c.hasID() {
		c.addressWrite(p)
		return
	}
	if c.req != nil && c.req.Partition == d.Partition && c.req.Generation == d.Generation {
		return // same partition and generation, so resend the request unchanged
	}
	q := &c.first.request
	if c.stats.Sends > 0 || c.op.Kept {
		q = new(kv.Request)
	}
	*q = c.op.Request
	q.Partition = d.Partition
	q.Generation = d.Generation
	switch {
	case q.Scan != nil:
		s := *q.Scan
		s.Span = d.Span.Clamp(s.Span)
		q.Scan = &s
	case q.Commit != nil:
		q.Commit = c.commitFor(p)
	case q.Outcome != nil && c.attempt.anchor != 0 && c.attempt.anchor != d.Partition:
		o := *q.Outcome
		o.Term = 0 // terms of different partitions are not comparable (see commitFor)
		q.Outcome = &o
	}
	c.req = q
}

// commitFor returns the commit to send to partition p, assigning an ID if it has none.
//
// An ID is tied to its anchor partition, because the terms of different partitions are not
// comparable. Any other partition therefore gets the commit with term 0, which no leader has. Such
// a request is never executed: it returns the outcome, or proof that the attempt cannot commit. The
// anchor itself gets the same form once a split has moved some of the commit's keys away.
func (c *Retrier) commitFor(p *Location) *kv.Commit {
	if c.attempt.commit == nil {
		m := &c.first.commit
		if c.stats.Attempts > 1 {
			m = new(kv.Commit)
		}
		*m = *c.op.Request.Commit
		c.assignID(m, p)
		c.attempt.commit = m
	}
	if c.attempt.anchor == 0 {
		c.attempt.anchor = p.Descriptor.Partition
	}
	if c.attempt.anchor == p.Descriptor.Partition && !c.anchorWasSplit(p) {
		return c.attempt.commit
	}
	question := *c.attempt.commit
	question.Term = 0
	question.Parts = nil
	if c.op.Split { // send only the first write, as other keys may be in other partitions
		question.Reads = nil
		question.Spans = nil
		question.Writes = question.Writes[:1]
	}
	return &question
}

// assignID sets the ID, term and as-of timestamp of a new commit attempt.
func (c *Retrier) assignID(m *kv.Commit, p *Location) {
	m.ID = c.op.FirstID
	m.Term = p.Term
	m.AsOf = c.s.observed
	if c.stats.Attempts > 1 || m.ID.IsZero() {
		m.ID = c.s.NewID()
	}
}

// resetAttempt makes the next send use a new ID.
func (c *Retrier) resetAttempt() {
	c.attempt = commitAttempt{}
	c.req = nil
	c.stats.Attempts++
}

func (c *Retrier) refresh() Action {
	c.state = stateRefreshing
	c.tries.refreshed = true
	return Action{Kind: Refresh, Keyspace: c.keyspaceToRefresh()}
}

// backoff returns a Wait action after a retryable failure.
func (c *Retrier) backoff(why *kv.Error) Action {
	c.tries.last = why
	d := c.s.Jitter(c.tries.failures)
	c.tries.failures++
	c.tries.redirects = 0
	c.stats.Backoff += d
	c.state = stateWaiting
	return Action{Kind: Wait, Delay: d}
}

// redirect retries immediately with the updated map, or backs off after too many consecutive
// redirects.
func (c *Retrier) redirect(why *kv.Error) Action {
	c.tries.redirects++
	if c.tries.redirects > redirectsMax {
		return c.backoff(why)
	}
	c.tries.last = why
	return c.route()
}

func (c *Retrier) fail(e *kv.Error) Action {
	c.state = stateDone
	c.freeSlot()
	return Action{Kind: Done, Err: e}
}

// Woke handles the end of a Wait action and returns the next action.
func (c *Retrier) Woke() Action {
	if c.state != stateWaiting {
		return c.misused("Woke")
	}
	if c.tries.failures%refreshEvery == 0 && (c.tries.last == nil || c.tries.last.RetryAfter == 0) {
		return c.refresh()
	}
	return c.route()
}

// Refreshed handles the end of a Refresh action and returns the next action. If err is nil, the map
// has been updated.
func (c *Retrier) Refreshed(err *kv.Error) Action {
	switch {
	case c.state != stateRefreshing:
		return c.misused("Refreshed")
	case err == nil:
		if key := c.droppedPart(); key != nil {
			return c.noPartition(key)
		}
		return c.route()
	case err.Kind == kv.NotFound, err.Kind == kv.Denied:
		return c.end(err)
	}
	return c.backoff(err)
}

func (c *Retrier) misused(event string) Action {
	return c.fail(kv.Errorf(kv.Internal, "session: unexpected call of Retrier.%s in state %d; please report this bug",
		event, c.state))
}
