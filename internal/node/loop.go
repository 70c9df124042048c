package node

import (
	"math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/lead"
	"github.com/kvd-db/kvd/replication"
)

// loop is the state that all components of a Node share: the clock, the identity, the replicas and
// the pending effects.
type loop struct {
	now        kv.Instant
	id         Identity
	cfg        Config
	rng        *rand.Rand
	observed   kv.Timestamp // newest timestamp that the oracle is known to have allocated
	observedAt kv.Instant   // when observed last advanced
	drawn      kv.Timestamp // last timestamp that this loop has obtained from the oracle
	drawnAt    kv.Instant   // when it was requested
	groups     *replication.Set
	replicas   map[kv.PartitionID]*replica
	active     []*replica // leaders that are in use and therefore ticked
	out        *Effects
	deferred   lead.Deferred[Send]
	oldClients bool       // see Node.AwaitClients
	firstMark  kv.Version // version for which this node, as the core's leader, has begun to mark its store
}

func (l *loop) send(to kv.NodeID, m Message) {
	l.out.Sends = append(l.out.Sends, Send{To: to, Message: m})
}

func (l *loop) observe(t kv.Timestamp) {
	if t > l.observed {
		l.observed = t
		l.observedAt = l.now
	}
}

// lastDrawn returns the last timestamp that this loop has obtained, with its age (rule T13). The age of
// the observed timestamp is unknown, because it may have come from another node.
func (l *loop) lastDrawn() kv.Drawn {
	if l.drawn == 0 {
		return kv.Drawn{}
	}
	return kv.Drawn{Timestamp: l.drawn, Age: time.Duration(l.now - l.drawnAt)}
}

// estimatedNow returns the observed timestamp. If the next one is overdue, as it is while the core
// has no leader, estimatedNow adds the delay, and so stays timestampIdleEvery behind cluster time
// (rule R20).
func (l *loop) estimatedNow() kv.Timestamp {
	overdue := time.Duration(l.now - l.observedAt - timestampIdleEvery).Milliseconds()
	if overdue <= 0 || l.observed == 0 {
		return l.observed
	}
	return kv.MakeTimestamp(l.observed.UnixMillis()+overdue, 0)
}

// owns reports whether partition p is assigned to this loop.
func (l *loop) owns(p kv.PartitionID) bool { return p.Loop(l.id.Loops) == l.id.Loop }

func (l *loop) activate(r *replica) {
	if !r.active {
		r.active = true
		l.active = append(l.active, r)
	}
}

// tooNew reports whether err says that a newer release is required, and if so makes the host shut
// the node down. Such an error does not indicate damage.
func (l *loop) tooNew(err error) bool {
	if kv.KindOf(err) != kv.TooNew {
		return false
	}
	l.out.Unknown = kv.AsError(err)
	return true
}

// connect tells the host about the nodes and starts sending heartbeats to them.
func (l *loop) connect(nodes []kv.NodeInfo) {
	l.out.Nodes = nodes
	for _, i := range nodes {
		if !i.Replaced {
			l.groups.Connect(i.ID)
		}
	}
}
