package route

import (
	"cmp"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Direct stands for the relay of a route that has none.
const Direct kv.NodeID = 0

const (
	// askedMax is the number of relays that one round of queries goes to. Later rounds take the next
	// ones, so that the cost of a dead node does not grow with the cluster.
	askedMax = 8
	// TargetsMax is the number of nodes in one query. Later rounds take the next ones.
	TargetsMax = 256
	// eagerRounds is the number of queries for a silent node that are sent at every tick. After that,
	// it is probably down, and only every patientTicks-th tick asks for it.
	eagerRounds  = 30
	patientTicks = 5
)

// Query asks a relay which of some nodes it reaches. The driver sends it on the link to Relay, whose
// node responds on the same connection with the result of its Offer, unless that is empty.
type Query struct {
	Relay   kv.NodeID
	Targets []kv.NodeID
}

// Table holds the routes of one process. It is not safe for concurrent use.
//
// The driver keeps one link to each peer, on the peer's route. While a route has a relay, the driver
// also keeps a direct probe, which carries only keepalives and their pulses.
type Table struct {
	timing Timing
	moved  func(peer, via kv.NodeID)
	peers  []*peer // sorted by ID
	ticks  uint64
	turn   int // position in the list of relays at which the next round starts
}

// peer is the state of the route to one node.
type peer struct {
	id  kv.NodeID
	via kv.NodeID

	open    bool   // a link is open on the route
	opening bool   // evidence has chosen the route, and its first link has neither opened nor failed
	link    pulses // of the link
	probe   pulses
	loss    loss
	rounds  int // queries since the route was last heard
	// crowdedUntil is how long another relay is sought, because the present one has refused a connection.
	crowdedUntil kv.Instant

	tried  bool                   // the direct route has worked since its last failure
	direct failures               // of the direct link
	relays map[kv.NodeID]failures // of the routes through each relay
}

// pulses describes the recent pulses of a connection.
type pulses struct {
	last   kv.Instant
	steady bool
	since  kv.Instant // start of the steady period
}

func (p *pulses) add(now kv.Instant, t Timing) {
	if !p.isSteady(now, t) {
		p.steady = true
		p.since = now
	}
	p.last = now
}

func (p *pulses) isSteady(now kv.Instant, t Timing) bool {
	return p.steady && now <= p.last.Add(t.gap())
}

// failures counts the recent failures of a route.
type failures struct {
	count int
	last  kv.Instant
}

func (f failures) plusOne(now kv.Instant, t Timing) failures {
	if now > f.last.Add(t.memory()) {
		f.count = 0
	}
	return failures{count: f.count + 1, last: now}
}

// NewTable returns a table without peers. It calls moved when a route changes. The driver must then
// replace the link and all other connections to that peer, but not call the table from within moved.
func NewTable(self kv.NodeID, t Timing, moved func(peer, via kv.NodeID)) *Table {
	return &Table{timing: t, moved: moved, turn: int(self)} // nodes start with different relays
}

func (t *Table) find(id kv.NodeID) (at int, found bool) {
	return slices.BinarySearchFunc(t.peers, id, func(p *peer, id kv.NodeID) int { return cmp.Compare(p.id, id) })
}

func (t *Table) peer(id kv.NodeID) *peer {
	if at, found := t.find(id); found {
		return t.peers[at]
	}
	return nil
}

// Add gives a new peer a direct route.
func (t *Table) Add(now kv.Instant, id kv.NodeID) {
	if at, found := t.find(id); !found {
		t.peers = slices.Insert(t.peers, at, &peer{id: id, link: pulses{last: now}})
	}
}

// Remove forgets a peer that has left the cluster, and ends the routes through it.
func (t *Table) Remove(id kv.NodeID) {
	t.peers = slices.DeleteFunc(t.peers, func(p *peer) bool { return p.id == id })
	for _, p := range t.peers {
		delete(p.relays, id)
		if p.via == id {
			t.move(p, Direct)
		}
	}
}

// Via returns the relay of the route to a peer, or Direct.
func (t *Table) Via(id kv.NodeID) kv.NodeID {
	if p := t.peer(id); p != nil {
		return p.via
	}
	return Direct
}

// CutOff reports whether no route to a peer has worked for so long that a request to it is futile.
func (t *Table) CutOff(now kv.Instant, id kv.NodeID) bool {
	p := t.peer(id)
	return p != nil && now > p.link.last.Add(t.timing.cutOff())
}

// on returns a peer if via is still its route. Events of earlier routes are ignored.
func (t *Table) on(id, via kv.NodeID) *peer {
	if p := t.peer(id); p != nil && p.via == via {
		return p
	}
	return nil
}

// Opened records that a link has completed its handshake.
func (t *Table) Opened(now kv.Instant, id, via kv.NodeID) {
	if p := t.on(id, via); p != nil {
		p.open = true
		p.opening = false
		p.link = pulses{last: now}
		p.tried = p.tried || via == Direct
	}
}

// Heard records a pulse of a link.
func (t *Table) Heard(now kv.Instant, id, via kv.NodeID) {
	if p := t.on(id, via); p != nil && p.open {
		p.link.add(now, t.timing)
		p.rounds = 0
	}
}

// Failed records that a link has ended, or could not be opened. A direct route stays, and the driver
// retries it. A relay is given up.
func (t *Table) Failed(now kv.Instant, id, via kv.NodeID) {
	p := t.on(id, via)
	if p == nil {
		return
	}
	p.open = false
	p.opening = false
	if via != Direct {
		t.blame(now, p)
		t.move(p, Direct)
	}
}

// Refused records that a connection beside the link could not be opened. If the route has a relay, that
// may have run out of slots. The link still works, so it stays until another relay offers (rule L123).
func (t *Table) Refused(now kv.Instant, id, via kv.NodeID) {
	if p := t.on(id, via); p != nil && p.open && via != Direct {
		p.crowdedUntil = now.Add(t.timing.silent())
	}
}

// Probed records a pulse of the direct probe to a peer. The route becomes direct once the probe has
// passed its probation, or at once if the relay is silent.
func (t *Table) Probed(now kv.Instant, id kv.NodeID) {
	p := t.peer(id)
	if p == nil || p.via == Direct {
		return
	}
	p.probe.add(now, t.timing)
	switch {
	case t.isSilent(now, p):
		t.blame(now, p)
	case now < p.probe.since.Add(t.timing.probation(p.direct.count)):
		return
	}
	p.direct.last = now // a relapse is recent, however long the fault has lasted
	p.tried = true
	t.move(p, Direct)
	p.opening = true
}

// Tick returns the queries to send for the peers that need another route.
func (t *Table) Tick(now kv.Instant) []Query {
	t.ticks++
	var wanted []*peer
	for _, p := range t.peers {
		if t.needsRoute(now, p) && (p.rounds < eagerRounds || t.ticks%patientTicks == 0) {
			wanted = append(wanted, p)
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	relays := t.nextRelays(now)
	if len(relays) == 0 {
		return nil
	}
	// The peers that were asked for least often come first, so that many dead nodes cannot keep a
	// newly silent one out of the query.
	slices.SortStableFunc(wanted, func(a, b *peer) int { return cmp.Compare(a.rounds, b.rounds) })
	wanted = wanted[:min(len(wanted), TargetsMax)]
	for _, p := range wanted {
		p.rounds++
	}
	var queries []Query
	for _, relay := range relays {
		q := Query{Relay: relay}
		for _, p := range wanted {
			if !t.shuns(now, p, relay) {
				q.Targets = append(q.Targets, p.id)
			}
		}
		if len(q.Targets) > 0 {
			queries = append(queries, q)
		}
	}
	return queries
}

// nextRelays returns the recipients of the next round of queries.
func (t *Table) nextRelays(now kv.Instant) (relays []kv.NodeID) {
	for range t.peers {
		t.turn = (t.turn + 1) % len(t.peers)
		if p := t.peers[t.turn]; t.isLeg(now, p) {
			relays = append(relays, p.id)
		}
		if len(relays) == askedMax {
			break
		}
	}
	return relays
}

// Offer returns those targets of a query to which this node can relay.
func (t *Table) Offer(now kv.Instant, targets []kv.NodeID) (offered []kv.NodeID) {
	for _, id := range targets {
		if p := t.peer(id); p != nil && t.isLeg(now, p) && now <= p.link.last.Add(t.timing.fresh()) {
			offered = append(offered, id)
		}
	}
	return offered
}

// Offered handles a relay's response to a query. The first offer for a peer wins, which favors the
// nearest relay.
func (t *Table) Offered(now kv.Instant, relay kv.NodeID, targets []kv.NodeID) {
	if r := t.peer(relay); r == nil || !t.isLeg(now, r) {
		return
	}
	for _, id := range targets {
		p := t.peer(id)
		if p == nil || !t.needsRoute(now, p) || t.shuns(now, p, relay) {
			continue
		}
		t.blame(now, p)
		t.move(p, relay)
		p.opening = true
	}
}

// isLeg reports whether the link to a peer may be a part of a route through a relay.
func (t *Table) isLeg(now kv.Instant, p *peer) bool {
	return p.via == Direct && p.open && p.link.isSteady(now, t.timing) && now >= p.link.since.Add(t.timing.settled())
}

func (t *Table) needsRoute(now kv.Instant, p *peer) bool {
	return now < p.crowdedUntil || t.isSilent(now, p)
}

// isSilent reports whether the route to a peer has failed. One that is opening has not, unless its
// relay has: the handshakes take several round trips, and the driver limits them.
func (t *Table) isSilent(now kv.Instant, p *peer) bool {
	switch {
	case !p.opening:
		return now > p.link.last.Add(t.timing.silent())
	case p.via == Direct:
		return false
	}
	// The relay is still a peer, because Remove ends the routes through it. If it is now relayed
	// itself, it is no longer a leg.
	relay := t.peer(p.via)
	return now > relay.link.last.Add(t.timing.silent()) || relay.via != Direct
}

// shuns reports whether a relay is the peer's current one, or has failed it too recently.
func (t *Table) shuns(now kv.Instant, p *peer, relay kv.NodeID) bool {
	f, failed := p.relays[relay]
	return relay == p.via || failed && now < f.last.Add(t.timing.shunned(f.count))
}

// blame records a failure of the peer's current route.
func (t *Table) blame(now kv.Instant, p *peer) {
	if p.via == Direct {
		// If no direct link has opened since the last failure, this is the same one, and only its relay
		// was lost in between.
		if p.tried {
			p.direct = p.direct.plusOne(now, t.timing)
		}
		p.tried = false
		return
	}
	if p.relays == nil {
		p.relays = map[kv.NodeID]failures{}
	}
	p.relays[p.via] = p.relays[p.via].plusOne(now, t.timing)
}

func (t *Table) move(p *peer, via kv.NodeID) {
	if via == Direct {
		p.probe = pulses{}
	}
	p.via = via
	p.open = false
	p.opening = false
	p.link.steady = false
	p.crowdedUntil = 0
	t.moved(p.id, via)
}
