package session

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Retries that take another turn than the plain one.
const (
	// redirectsMax is how many times in a row a request follows an answer that names the node or
	// partition to go to, before it waits: two nodes may believe in each other.
	redirectsMax = 3
	// refreshEvery is after how many failures in a row the map is asked for again.
	refreshEvery = 3
)

// Op is what a Retrier is to do.
type Op struct {
	// Key is a full key that decides the partition; with Before, the keys just below it do
	// (only for reverse scans; empty = the end of all keys).
	Key    kv.Key
	Before bool
	// Request has one part; its generation is filled in, and its partition. What it points to is
	// only read. The ID, Term and AsOf of a commit are filled in as well, unless Named.
	Request kv.Request
	// Named: the commit's name is the caller's own. It is never sent under another one. Then,
	// and for an Outcome, the partition in Request is the one that the name was drawn for;
	// 0 = not known.
	Named bool
	// FirstID is the id of a commit's first attempt; zero: it is drawn.
	FirstID kv.TxID
	// Split: the keys of the commit may lie in several partitions; it is sent with Parts then. It
	// has a write, and Key is that of the first one. Without Split such a commit is WrongPartition.
	Split bool
	// Anywhere: any replica may answer. The nearest ones are tried first (near.go), then the leader.
	Anywhere bool
	// Here is the caller's own node, 0 = none: it is asked first if it has a replica, whoever leads.
	Here kv.NodeID
	// Own is the caller's own node as well, 0 = none: if it has a replica, it is asked who leads when nobody is known to, or when the leader
	// has said nothing lately.
	Own kv.NodeID
	// Kept: who gets the Request may keep it, though the Retrier is used again.
	Kept bool
}

// Inside is a key of the keyspace that the request is for. Key need not be one: a keyspace ends where the next one begins.
func (op *Op) Inside() kv.Key {
	if op.Before {
		return op.Request.Scan.Span.Start
	}
	return op.Key
}

// ActionKind is what the caller is asked to do: package router, or the simulator.
type ActionKind uint8

// The actions; each is answered by the named methods, or by Ended at any time.
const (
	Send    ActionKind = 1 // send Request to Node: Answered, Refused or Lost
	Wait    ActionKind = 2 // for Delay: Woke
	Refresh ActionKind = 3 // ask any node for the topology of Keyspace, and have Session.LearnAnswer take it: Refreshed
	Done    ActionKind = 4 // Response or Err is the result
)

// Action is what a Retrier wants next.
type Action struct {
	Kind     ActionKind
	Node     kv.NodeID
	Request  *kv.Request // read only, for ever
	Delay    time.Duration
	Keyspace string // "" = all
	Response *kv.Response
	Err      *kv.Error
}

// Stats counts what a request took.
type Stats struct {
	Attempts int // names of a commit that were tried
	Sends    int
	Backoff  time.Duration
}

// Retrier brings one request through its retries: it decides who is asked next, and when.
type Retrier struct {
	s           *Session
	op          Op
	req         *kv.Request // as it was last sent
	node        kv.NodeID   // that it was last sent to
	nextReplica int         // which replica is next when nobody is known to lead
	state       retrierState
	attempt     commitAttempt
	write       writeAttempt
	tries       tries
	stats       Stats
	first       inlineStorage
}

// name is the present attempt of a commit.
type commitAttempt struct {
	commit        *kv.Commit     // with its name; nil = it has none
	anchor        kv.PartitionID // that it was drawn for; 0 = none. An Outcome has one too
	maybeExecuted bool           // a copy under this name may have been executed
	inFlight      bool           // a copy is under way
	split         bool           // it has its parts
}

// tries is what did not work so far.
type tries struct {
	failures  int // in a row, without any final answer
	redirects int // in a row
	refreshed bool
	near      nearTries
	last      *kv.Error // the newest refusal
}

// copies is room for the first copy that is sent, which is the only one as a rule.
type inlineStorage struct {
	request kv.Request
	commit  kv.Commit
}

// retrierState is what the Retrier waits for.
type retrierState uint8

const (
	stateNew retrierState = iota
	stateSent
	stateWaiting
	stateRefreshing
	stateDone
)

// Begin starts with a request. A finished Retrier may be used again, if nobody holds a Request of its
// actions any more.
func (c *Retrier) Begin(s *Session, op Op) Action {
	*c = Retrier{s: s, op: op}
	switch q := &op.Request; {
	case q.Commit != nil:
		c.stats.Attempts = 1
		if op.Split {
			c.op.Key = q.Commit.Writes[0].Key
		}
		if op.Named {
			c.attempt.commit, c.attempt.anchor = q.Commit, q.Partition
			c.attempt.maybeExecuted = true // the caller may have sent copies by another way
		}
	case q.Outcome != nil:
		c.attempt.anchor = q.Partition
	}
	return c.route()
}

// Stats counts what the request took so far.
func (c *Retrier) Stats() Stats { return c.stats }

// Request is what was last sent; nil before that. A Scan's span is cut to its partition.
func (c *Retrier) Request() *kv.Request { return c.req }

// Commit is the commit under its present name, and the partition that the name was drawn
// for; nil if it has none yet.
func (c *Retrier) Commit() (*kv.Commit, kv.PartitionID) { return c.attempt.commit, c.attempt.anchor }

// Node is who the last copy was sent to; 0 before that.
func (c *Retrier) Node() kv.NodeID { return c.node }

// Last is the newest answer that was not final; nil if there was none.
func (c *Retrier) Last() *kv.Error { return c.tries.last }

// Location is where the last copy was sent to, as the map has it now.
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
	if c.attempt.anchor > location.Descriptor.Partition { // it was split off this one, which knows nothing of the name
		return c.refreshOrBackoff(kv.Errorf(kv.Unavailable, "partition %d is not in the map yet", c.attempt.anchor))
	}
	switch split := c.anchorWasSplit(location); {
	case split && c.op.Named:
		c.attempt.split = false // others may send it with the new parts: only its own term tells what becomes of it
	case split && !c.attempt.maybeExecuted:
		c.resetAttempt() // every copy was refused, so nothing was done under it
	}
	if !c.fits(location) {
		return c.end(&kv.Error{
			Kind: kv.WrongPartition, Descriptors: []*kv.Descriptor{location.Descriptor},
			Message: "the keys are not in one partition: part them",
		})
	}
	node, ok := c.chooseNode(location)
	if !ok {
		return c.refreshOrBackoff(kv.Errorf(kv.Unavailable, "partition %d has no voter that is known", location.Descriptor.Partition))
	}
	if c.op.Split && !c.attempt.split {
		if missing := c.splitCommit(location); missing != nil {
			return c.noPartition(missing)
		}
	}
	if !c.takeSlot(location.Descriptor.Keyspace) {
		return c.backoff(kv.Errorf(kv.Unavailable, "this node has %d writes to the keyspace in flight, the limit: try again", c.s.Writer.slots))
	}
	c.node = node
	c.addressTo(location)
	c.state, c.attempt.inFlight = stateSent, true
	c.stats.Sends++
	return Action{Kind: Send, Node: c.node, Request: c.req}
}

// noPartition: the map has no partition for a key.
func (c *Retrier) noPartition(key kv.Key) Action {
	if c.state == stateRefreshing && c.s.Map.dropped(key) {
		return c.end(kv.Errorf(kv.NotFound, "keyspace %d is not known: it has been dropped", key.Keyspace()))
	}
	return c.refreshOrBackoff(&kv.Error{Kind: kv.Unavailable, Key: key, Message: "no partition is known that holds the key"})
}

// lost asks for the map, or waits if that has just been of no help.
func (c *Retrier) refreshOrBackoff(why *kv.Error) Action {
	if c.state == stateRefreshing {
		return c.backoff(why)
	}
	c.tries.last = why
	return c.refresh()
}

// chooseNode is the caller's own or a near one, if any may answer, else the leader if one is known, else the caller's own, else each voter in
// turn, the one just asked last. The caller's own also comes before a leader that may stand still: what that is sent may be lost, and a
// question within the process costs little.
func (c *Retrier) chooseNode(p *Location) (kv.NodeID, bool) {
	if n := c.here(p); n != 0 {
		return n, true
	}
	if n := c.nearest(p); n != 0 {
		return n, true
	}
	own := c.own(p)
	if p.Leader != 0 && (own == 0 || c.stats.Sends > 0 || c.s.Quiet == nil || !c.s.Quiet(p.Leader)) {
		return p.Leader, true
	}
	if own != 0 {
		return own, true
	}
	replicas := p.Descriptor.Replicas
	found := false
	for range replicas {
		r := replicas[c.nextReplica%len(replicas)]
		c.nextReplica++
		if r.Role != kv.RoleVoter {
			continue
		}
		if r.Node != c.node {
			return r.Node, true
		}
		found = true
	}
	return c.node, found
}

// fits reports whether all keys of the request lie in a partition. Scans are cut to fit, commits
// that may be are split.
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
	}
	return true
}

// addressTo writes the request for a partition. What was sent before is never changed: a
// copy of it may still be on its way.
func (c *Retrier) addressTo(p *Location) {
	d := p.Descriptor
	if c.hasID() {
		c.addressWrite(p)
		return
	}
	if c.req != nil && c.req.Partition == d.Partition && c.req.Generation == d.Generation {
		return // a resend
	}
	q := &c.first.request
	if c.stats.Sends > 0 || c.op.Kept {
		q = new(kv.Request)
	}
	*q = c.op.Request
	q.Partition, q.Generation = d.Partition, d.Generation
	switch {
	case q.Scan != nil:
		s := *q.Scan
		s.Span = d.Span.Clamp(s.Span)
		q.Scan = &s
	case q.Commit != nil:
		q.Commit = c.commitFor(p)
	case q.Outcome != nil && c.attempt.anchor != 0 && c.attempt.anchor != d.Partition:
		o := *q.Outcome
		o.Term = 0 // see commitFor
		q.Outcome = &o
	}
	c.req = q
}

// commitFor is the commit as it is sent to a partition: under its name, which is drawn if
// it has none. A name is tied to the partition that it was drawn for: terms of two
// partitions are not comparable. To another one goes a copy that names term 0, which is
// nobody's: it finds the outcome, or proof that there will be none, and is never executed. So it
// goes to its own partition, once that has lost some of its keys by a split.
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
	question.Term, question.Parts = 0, nil
	if c.op.Split { // the other keys may be elsewhere
		question.Reads, question.Spans = nil, nil
		question.Writes = question.Writes[:1]
	}
	return &question
}

// nameCommit gives a commit a new name.
func (c *Retrier) assignID(m *kv.Commit, p *Location) {
	m.ID, m.Term, m.AsOf = c.op.FirstID, p.Term, c.s.observed
	if c.stats.Attempts > 1 || m.ID.IsZero() {
		m.ID = c.s.NewID()
	}
}

// forgetName makes the next copy go out under a new name.
func (c *Retrier) resetAttempt() {
	c.attempt = commitAttempt{}
	c.req = nil
	c.stats.Attempts++
}

func (c *Retrier) refresh() Action {
	c.state, c.tries.refreshed = stateRefreshing, true
	return Action{Kind: Refresh, Keyspace: c.keyspaceToRefresh()}
}

// backoff waits after a failure that says nothing final.
func (c *Retrier) backoff(why *kv.Error) Action {
	c.tries.last = why
	d := c.s.Jitter(c.tries.failures)
	c.tries.failures++
	c.tries.redirects = 0
	c.stats.Backoff += d
	c.state = stateWaiting
	return Action{Kind: Wait, Delay: d}
}

// redirect goes on at once to where an answer pointed, unless it has done so for too long.
func (c *Retrier) redirect(why *kv.Error) Action {
	if c.tries.redirects++; c.tries.redirects > redirectsMax {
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

// Woke: the wait is over.
func (c *Retrier) Woke() Action {
	if c.state != stateWaiting {
		return c.misused("Woke")
	}
	if c.tries.failures%refreshEvery == 0 {
		return c.refresh()
	}
	return c.route()
}

// Refreshed: the map has been asked for, and has learned the answer if err is nil.
func (c *Retrier) Refreshed(err *kv.Error) Action {
	switch {
	case c.state != stateRefreshing:
		return c.misused("Refreshed")
	case err == nil:
		return c.route()
	case err.Kind == kv.NotFound, err.Kind == kv.Denied:
		return c.end(err)
	}
	return c.backoff(err)
}

func (c *Retrier) misused(event string) Action {
	return c.fail(kv.Errorf(kv.Internal, "session: %s in state %d", event, c.state))
}
