package router

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// nearReplicas tracks the latency and availability of nodes, to choose replicas for follower reads.
// It is guarded by Router.mu.
type nearReplicas struct {
	router *Router
	tiers  []string // this process's locality, coarsest tier first
	nodes  map[kv.NodeID]*latency
	lags   map[replicaOn]*replicaLag // replicas that rejected a read because they lag
}

// latency tracks the read latency of one node.
type latency struct {
	smooth time.Duration
	at     time.Time // time of the last sample
	lost   time.Time // when a read got no response; zero if the last read got one
}

// replicaOn identifies a replica by partition and node.
type replicaOn struct {
	partition kv.PartitionID
	node      kv.NodeID
}

// replicaLag records the closed timestamp of a replica at the time it rejected a read. The closed
// timestamp is assumed to advance in real time unless the replica is found to be stalled. Replicas
// do not announce that they have caught up, so the replica is probed again after a while.
type replicaLag struct {
	closed  kv.Timestamp
	at      time.Time // when the replica first reported this closed timestamp
	stalled bool
	again   time.Duration
	until   time.Time // when a read may try the replica again
}

const (
	// latencyAge is the age at which a latency sample expires. The node is then measured again with
	// a read that might otherwise have gone to another node.
	latencyAge = 30 * time.Second
	// lostAge is how long an unresponsive node is avoided before one read probes it.
	lostAge = 5 * time.Second
	// A lagging replica is probed with one read after a delay equal to its lag, clamped to these
	// bounds.
	lagRecheckMin = 200 * time.Millisecond
	lagRecheckMax = 5 * time.Second
	// stalledAfter is how long a replica's closed timestamp must stay the same before the replica
	// counts as stalled. Timestamps are closed five times a second, and locks can delay that by as
	// long again.
	stalledAfter = 600 * time.Millisecond
	// lagFresh is how long a recorded closed timestamp takes precedence over a lower one from a
	// delayed response.
	lagFresh = time.Second
	// lagsMax is the maximum number of lagging replicas tracked. Beyond it, the table is cleared.
	lagsMax = 1 << 12
	// closedLag is the typical lag of a follower's closed timestamp. More recent reads go directly
	// to the leader.
	closedLag = 400 * time.Millisecond
)

func newNear(r *Router) nearReplicas {
	return nearReplicas{
		router: r,
		tiers:  tiersOf(r.config.Locality),
		nodes:  map[kv.NodeID]*latency{},
		lags:   map[replicaOn]*replicaLag{},
	}
}

func tiersOf(locality string) (all []string) {
	for part := range strings.SplitSeq(locality, ",") {
		part = strings.TrimSpace(part)
		if part != "" {
			all = append(all, part)
		}
	}
	return all
}

// nearest returns the next replica to try for a follower read that needs data up to bound, or 0 if
// none is left. It skips replicas that were already tried, are known to lag behind bound, or were
// recently unresponsive. Among the rest it prefers the most locality tiers in common, then a node
// whose latency is due for measurement, then the lowest latency. The leader is a candidate too, and
// never counts as lagging. Router.mu must be held.
func (n *nearReplicas) nearest(p *routing.Location, bound kv.Timestamp, tried []kv.NodeID) kv.NodeID {
	q := search{location: p, bound: bound, tried: tried, now: time.Now(), node: n.router.session.Map.Node}
	if local := n.router.config.Local; local != nil {
		q.local = local.Info().ID
	}
	if source := n.router.distances.source.Load(); source != nil {
		q.source = *source
	}
	return n.next(&q)
}

// search holds the parameters of a search for the nearest replica.
type search struct {
	location *routing.Location
	bound    kv.Timestamp
	tried    []kv.NodeID
	now      time.Time
	node     func(kv.NodeID) (kv.NodeInfo, bool)
	local    kv.NodeID // the node in this process, or 0
	source   string    // the address that responded first, or ""
}

// choice is a candidate for the nearest replica.
type choice struct {
	node   kv.NodeID
	common int  // locality tiers shared with this process
	due    bool // the latency sample has expired
	smooth time.Duration
}

func (c choice) nearer(than choice) bool {
	switch {
	case c.common != than.common:
		return c.common > than.common
	case c.due != than.due:
		return c.due
	}
	return c.smooth < than.smooth
}

func (n *nearReplicas) next(q *search) kv.NodeID {
	var best choice
	for _, x := range q.location.Descriptor.Replicas {
		info, ok := q.node(x.Node)
		if !ok || slices.Contains(q.tried, x.Node) || n.avoids(q, x.Node) {
			continue
		}
		l := n.of(x.Node)
		c := choice{node: x.Node, common: n.common(info.Locality), due: q.now.Sub(l.at) > latencyAge, smooth: l.smooth}
		if c.smooth == 0 && q.source != "" && info.Address == q.source {
			c.smooth = -1 // of the nodes that no read has measured, it is the most likely to be near
		}
		if x.Node == q.local {
			c.common = math.MaxInt
		}
		if best.node == 0 || c.nearer(best) {
			best = c
		}
	}
	if best.node != 0 {
		n.chosen(q, best)
	}
	return best.node
}

func (n *nearReplicas) of(node kv.NodeID) *latency {
	l := n.nodes[node]
	if l == nil {
		l = &latency{}
		n.nodes[node] = l
	}
	return l
}

// avoids reports whether a replica should be skipped because it is unresponsive or lagging.
func (n *nearReplicas) avoids(q *search, node kv.NodeID) bool {
	if l := n.nodes[node]; l != nil && !l.lost.IsZero() && q.now.Sub(l.lost) < lostAge {
		return true
	}
	x := n.lags[replicaOn{q.location.Descriptor.Partition, node}]
	return x != nil && node != q.location.Leader && q.now.Before(x.until) && q.bound > x.reached(q.now)
}

// reached estimates the replica's current closed timestamp.
func (x *replicaLag) reached(now time.Time) kv.Timestamp {
	if x.stalled {
		return x.closed
	}
	return kv.MakeTimestamp(x.closed.UnixMillis()+now.Sub(x.at).Milliseconds(), x.closed.Counter())
}

// chosen records that a read is being sent to the replica c. If the read tests a lagging,
// unresponsive or unmeasured replica, chosen postpones the next test, so that concurrent reads keep
// going to other replicas.
func (n *nearReplicas) chosen(q *search, c choice) {
	l := n.of(c.node)
	if c.due {
		l.at = q.now
	}
	if !l.lost.IsZero() {
		l.lost = q.now
	}
	if x := n.lags[replicaOn{q.location.Descriptor.Partition, c.node}]; x != nil && !q.now.Before(x.until) {
		x.until = q.now.Add(x.again)
	}
}

// behind records that a replica rejected a read because its closed timestamp was too low. observed
// is the current oracle time.
func (n *nearReplicas) behind(at replicaOn, closed, observed kv.Timestamp, now time.Time) {
	if len(n.lags) >= lagsMax && n.lags[at] == nil {
		clear(n.lags)
	}
	again := time.Duration(observed.UnixMillis()-closed.UnixMillis()) * time.Millisecond
	again = min(max(again, lagRecheckMin), lagRecheckMax)
	x := &replicaLag{closed: closed, at: now, again: again, until: now.Add(again)}
	switch old := n.lags[at]; {
	case old == nil:
	case old.closed == closed:
		x.at = old.at
		x.stalled = now.Sub(old.at) >= stalledAfter
	case closed < old.closed && now.Sub(old.at) < lagFresh:
		return
	}
	n.lags[at] = x
}

// ahead records that a replica served a read at the given timestamp. If that exceeds the estimate,
// the replica no longer counts as lagging.
func (n *nearReplicas) ahead(at replicaOn, read kv.Timestamp, now time.Time) {
	if x := n.lags[at]; x != nil && read > x.reached(now) {
		delete(n.lags, at)
	}
}

// common returns the number of leading tiers that a locality shares with this process.
func (n *nearReplicas) common(locality string) int {
	theirs := tiersOf(locality)
	i := 0
	for i < min(len(n.tiers), len(theirs)) && n.tiers[i] == theirs[i] {
		i++
	}
	return i
}

// noteResult records the result of a follower read at a node. h is 0 if the call ended first.
func (n *nearReplicas) noteResult(node kv.NodeID, h attemptResult, took time.Duration, err *kv.Error) {
	switch {
	case h == responded && err == nil:
		n.measured(node, took)
	case h == errored: // even an error reply shows that the node is alive
		n.router.mu.Lock()
		defer n.router.mu.Unlock()
		n.of(node).lost = time.Time{}
	case h == lost, h == 0 && took >= nearAttemptTimeout:
		n.missed(node)
	}
}

// measured adds a sample to the smoothed read latency of a node.
func (n *nearReplicas) measured(node kv.NodeID, took time.Duration) {
	now := time.Now()
	n.router.mu.Lock()
	defer n.router.mu.Unlock()
	l := n.of(node)
	if l.smooth == 0 {
		l.smooth = took
	} else {
		l.smooth += (took - l.smooth) / 8
	}
	l.at = now
	l.lost = time.Time{}
}

// missed records that a node did not respond to a read.
func (n *nearReplicas) missed(node kv.NodeID) {
	n.router.mu.Lock()
	defer n.router.mu.Unlock()
	n.of(node).lost = time.Now()
}

// noteAnswer updates a replica's recorded lag from a response. Router.mu must be held.
func (n *nearReplicas) noteAnswer(q *kv.Request, node kv.NodeID, at kv.Timestamp) {
	if len(n.lags) > 0 {
		n.ahead(replicaOn{q.Partition, node}, at, time.Now())
	}
}

// noteRefusal updates a replica's recorded lag from an error. A replica that cannot serve at all is
// recorded with a closed timestamp of 0. Router.mu must be held.
func (n *nearReplicas) noteRefusal(q *kv.Request, bound kv.Timestamp, node kv.NodeID, e *kv.Error) {
	switch {
	case e.Kind == kv.NotLeader && e.Closed < bound, e.Kind == kv.Unavailable, e.Kind == kv.WrongPartition:
		now := time.Now()
		n.behind(replicaOn{q.Partition, node}, e.Closed, n.router.present(now), now)
	}
}

// present estimates the current oracle time from the newest observed timestamp. r.mu must be held.
func (r *Router) present(now time.Time) kv.Timestamp {
	observed := r.observed()
	return kv.MakeTimestamp(observed.UnixMillis()+max(now.Sub(r.observedAt), 0).Milliseconds(), observed.Counter())
}

// Anywhere reports whether t is old enough that a read at or above it should try a nearby replica
// first.
func (r *Router) Anywhere(t kv.Timestamp) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return t != 0 && t.UnixMillis()+closedLag.Milliseconds() <= r.present(time.Now()).UnixMillis()
}

// From specifies the timestamp of a read and which replicas may serve it.
type From struct {
	// At is the read timestamp. If it is 0, a new timestamp is allocated or, if Stale has a bound,
	// the serving replica chooses one.
	At      kv.Timestamp
	Stale   kv.Stale
	Claim   kv.Age       // for point reads: age of the transaction that claims the keys, or zero
	Pending bool         // with Claim: see ReadClaimed
	Newest  bool         // read the newest versions, without a timestamp
	Until   kv.Timestamp // with Newest: see kv.Read.Until
	// Unchanged, if set, is the timestamp of an earlier point read of the keys. The request then
	// returns the timestamp up to which they have stayed unchanged.
	Unchanged kv.Timestamp
	kv.ExpiryOptions
}

// undated reports whether the read is of the present, at a timestamp that a leader has yet to allocate.
func (f From) undated() bool { return f == From{ExpiryOptions: f.ExpiryOptions} }

// Known returns the From for further requests once the read timestamp at is known.
func (f From) Known(at kv.Timestamp) From {
	if at == 0 {
		return f
	}
	return From{
		At: at, Stale: kv.Stale{Follower: f.Stale != kv.Stale{}}, Claim: f.Claim, Unchanged: f.Unchanged,
		ExpiryOptions: f.ExpiryOptions,
	}
}

// bound returns the oldest acceptable read timestamp.
func (f From) bound() kv.Timestamp { return max(f.At, f.Stale.NotBefore) }

// read sets up c to read keys.
func (f From) read(c *ClientCall, keys []kv.Key, stamped bool) {
	c.Read = kv.Read{
		Keys:      keys,
		Timestamp: f.At,
		Stamped:   stamped && !f.Newest,
		Stale:     f.Stale,
		Claim:     f.Claim,
		Pending:   f.Pending,
		Newest:    f.Newest,
		Until:     f.Until,
		Unchanged: f.Unchanged,

		ExpiryOptions: f.ExpiryOptions,
	}
	c.Op = routing.Op{Key: keys[0], Request: kv.Request{Read: &c.Read}, Anywhere: f.anywhere(c.router)}
}

func (f From) anywhere(r *Router) bool {
	return f.Stale != kv.Stale{} && r.Anywhere(f.bound())
}

// ReadOne sets up the call to read the key in c.Keys.
func (c *ClientCall) ReadOne(f From, stamped bool) { f.read(c, c.Keys[:], stamped) }
