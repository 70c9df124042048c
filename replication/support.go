package replication

import (
	"slices"
	"sort"

	"github.com/kvd-db/kvd/internal/delay"
	"github.com/kvd-db/kvd/kv"
)

// Heartbeat is a request for support, sent from one node to another: it asks the receiver not to
// help replace the sender's leaders for a while (L1).
type Heartbeat struct {
	Incarnation uint64     // the sender's incarnation, which increases with every start
	Sent        kv.Instant // the sender's clock; the receiver echoes it and never interprets it
}

// HeartbeatAck is a promise of support. Each event loop of the supporting node sends one for its
// own replicas.
type HeartbeatAck struct {
	Incarnation uint64 // the requester's incarnation, echoed
	Epoch       uint64 // identifies this uninterrupted series of promises; never reused
	Sent        kv.Instant
	Loop        int // index of the supporter's event loop that makes the promise
	Loops       int // number of event loops in the supporter's current incarnation
}

// pair holds the promises between this loop and one peer node, in both directions. It is not
// persisted (L5).
type pair struct {
	node kv.NodeID

	// These fields describe this loop's promise to the peer.
	theirIncarnation uint64
	epoch            uint64     // epoch of the current promise
	until            kv.Instant // expiry of the promise, on this node's clock
	active           bool       // the promise has not expired

	// These fields describe the peer's promises to this node.
	promisedIncarnation uint64     // latest peer incarnation that promised; the upper 32 bits of its epochs
	promises            []promise  // one per event loop of that incarnation
	exchanges           []exchange // likewise
	refusesUntil        kv.Instant // upper bound on when the restarted peer may campaign again (L6)

	// These fields affect only when elections and leadership transfers start.
	health   peerHealth
	arrivals arrivals
	contact  contact
	trip     delay.Floor
	lossy    bool // the link loses packets in either direction
}

// promising reports whether any event loop of the peer currently supports this node.
func (p *pair) promising() bool {
	return slices.ContainsFunc(p.promises, func(q promise) bool { return q.valid })
}

// responding reports whether any event loop of the peer keeps responding to heartbeats.
func (p *pair) responding(now kv.Instant) bool {
	return slices.ContainsFunc(p.promises, func(q promise) bool { return p.responds(now, q) })
}

// promise is a promise of support received from one event loop of a peer.
type promise struct {
	epoch uint64
	until kv.Instant // expiry on this node's clock, less the margin for clock drift
	valid bool       // until was in the future at the last check
}

// Support tracks the promises between one event loop of this node and all other nodes. Support is
// requested by a node and promised by a loop: loop 0 sends heartbeats for the whole node, every
// loop of the peer responds for itself, and every loop of this node receives all responses
// (docs/design/liveness.md#several-event-loops).
//
// Invariant: a promise to node X ends when it expires or when X restarts with a newer incarnation,
// and its epoch is never reused.
type Support struct {
	params      Params
	incarnation uint64
	loop, loops int
	epochs      uint64     // number of epochs started in this incarnation
	pairs       []*pair    // sorted by node
	next        kv.Instant // no promise expires before this time
	onEnd       func(p *pair)
	onChange    func(p *pair, loop int) // called when a peer loop's support changes; loop may be allLoops
}

const incarnationShift = 32 // an epoch is incarnation << 32 | counter

// allLoops is passed to onChange when a change affects all event loops of a peer.
const allLoops = -1

func (s *Support) pair(n kv.NodeID) *pair {
	i := sort.Search(len(s.pairs), func(i int) bool { return s.pairs[i].node >= n })
	if i < len(s.pairs) && s.pairs[i].node == n {
		return s.pairs[i]
	}
	return nil
}

func (s *Support) add(n kv.NodeID) *pair {
	if p := s.pair(n); p != nil {
		return p
	}
	p := &pair{node: n}
	at := len(s.pairs)
	for at > 0 && s.pairs[at-1].node > n {
		at--
	}
	s.pairs = append(s.pairs, nil)
	copy(s.pairs[at+1:], s.pairs[at:])
	s.pairs[at] = p
	return p
}

// lapse ends every expired promise. It runs before each input is processed, so a process pause
// needs no special handling (L4).
func (s *Support) lapse(now kv.Instant) {
	if now < s.next {
		return
	}
	s.next = forever
	for _, p := range s.pairs {
		switch {
		case !p.active:
		case now >= p.until:
			p.active = false
			s.onEnd(p)
		default:
			s.next = min(s.next, p.until)
		}
		for loop := range p.promises {
			q := &p.promises[loop]
			switch {
			case !q.valid:
			case now >= q.until: // the leaders that relied on the promise must wake (L28)
				q.valid = false
				s.onChange(p, loop)
			default:
				s.next = min(s.next, q.until)
			}
		}
	}
}

// heartbeat handles a request for support from node n and returns the promise to send. The boolean
// is false if the request is from an older incarnation and must be dropped (L2).
func (s *Support) heartbeat(now kv.Instant, n kv.NodeID, h Heartbeat) (HeartbeatAck, bool) {
	p := s.add(n)
	if h.Incarnation < p.theirIncarnation {
		return HeartbeatAck{}, false
	}
	// The peer has restarted and lost its leases, so the promise can end.
	if h.Incarnation > p.theirIncarnation {
		if p.active {
			p.active = false
			s.onEnd(p)
		}
		p.theirIncarnation = h.Incarnation
		p.health = peerHealth{}
	}
	p.arrivals.arrived(now, &s.params)
	// After any gap, however short, this loop's replicas were free to vote. A new epoch tells the
	// peer's leaders that their earlier acknowledgments no longer count (L15).
	if !p.active {
		s.epochs++
		p.active = true
		p.epoch = s.incarnation<<32 | s.epochs
	}
	p.until = now.Add(s.params.SupportDuration)
	s.next = min(s.next, p.until)
	return HeartbeatAck{Incarnation: h.Incarnation, Epoch: p.epoch, Sent: h.Sent, Loop: s.loop, Loops: s.loops}, true
}

// ack records a promise from an event loop of node n. The promise is counted from the time the
// heartbeat was sent (L2).
func (s *Support) ack(now kv.Instant, n kv.NodeID, a HeartbeatAck) {
	p := s.add(n)
	q := s.promise(now, p, &a)
	if q == nil || a.Epoch < q.epoch {
		return
	}
	p.measure(now, &a)
	was := *q
	if a.Epoch > q.epoch {
		q.epoch = a.Epoch
		q.until = 0
	}
	// The peer counts its promise from the heartbeat's arrival, which is after it was sent.
	// Counting from the send therefore ends the promise here first, however long either message was
	// delayed.
	from := a.Sent
	q.until = max(q.until, from.Add(s.params.SupportDuration-s.params.Margin()))
	q.valid = now < q.until
	s.next = min(s.next, q.until)
	// Leaders may have gone to sleep without this supporter (L27). If its promises were only late,
	// they resume within the same epoch.
	if q.epoch > was.epoch || q.valid && !was.valid {
		s.onChange(p, a.Loop)
	}
}

// promise returns the slot for the promise of the loop that sent a, or nil if a is invalid or
// belongs to an earlier incarnation. A newer incarnation of the peer starts with no promises. It
// may run a different number of loops, and after a restart a node honors its earlier promises only
// by withholding its votes for a while (L6).
func (s *Support) promise(now kv.Instant, p *pair, a *HeartbeatAck) *promise {
	if a.Incarnation != s.incarnation || a.Loop < 0 || a.Loop >= a.Loops {
		return nil
	}
	switch incarnation := a.Epoch >> incarnationShift; {
	case incarnation > p.promisedIncarnation:
		had := p.promising()
		// The peer restarted at some time before now, so its refusal to campaign ends by then. The
		// first incarnation that this loop sees is no evidence of a restart.
		if p.promisedIncarnation != 0 {
			p.refusesUntil = now.Add(s.params.SupportDuration)
		}
		p.promisedIncarnation = incarnation
		p.promises = make([]promise, a.Loops)
		p.exchanges = slices.Repeat([]exchange{{peer: p}}, a.Loops)
		if had { // the leaders that relied on the old promises must wake (L28)
			s.onChange(p, allLoops)
		}
	case incarnation < p.promisedIncarnation, a.Loops != len(p.promises):
		return nil
	}
	return &p.promises[a.Loop]
}

// isActive reports whether this loop's promise to node n under the given epoch is still active.
func (s *Support) isActive(n kv.NodeID, epoch uint64) bool {
	p := s.pair(n)
	return p != nil && p.active && p.epoch == epoch
}

// supported reports whether the event loop of node n that owns partition g currently supports this
// node. It also returns the epoch and expiry of that loop's promise.
func (s *Support) supported(now kv.Instant, n kv.NodeID, g kv.PartitionID) (epoch uint64, until kv.Instant, ok bool) {
	p := s.pair(n)
	if p == nil || len(p.promises) == 0 {
		return 0, 0, false
	}
	q := p.promiseFor(g)
	return q.epoch, q.until, now < q.until
}

// promiseFor returns the promise of the peer's event loop that owns partition g. The peer must have
// promised before.
func (p *pair) promiseFor(g kv.PartitionID) promise {
	return p.promises[g.Loop(len(p.promises))]
}

// responds reports whether the event loop of node n that owns partition g has ever promised support,
// and whether it keeps doing so.
func (s *Support) responds(now kv.Instant, n kv.NodeID, g kv.PartitionID) (ever, still bool) {
	p := s.pair(n)
	if p == nil || len(p.promises) == 0 {
		return false, false
	}
	q := p.promiseFor(g)
	return q.epoch != 0, p.responds(now, q)
}

// restarted reports whether node n has restarted so recently that it may not campaign yet (L6).
func (s *Support) restarted(now kv.Instant, n kv.NodeID) bool {
	p := s.pair(n)
	return p != nil && now < p.refusesUntil
}
