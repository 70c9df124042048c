package routing

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Rand is the source of randomness for IDs and jitter. Any math/rand/v2 Source implements it.
type Rand interface{ Uint64() uint64 }

// The delay between retries is uniformly random between 0 and a bound that doubles from BackoffMin
// to BackoffMax (full jitter).
const (
	BackoffMin = 5 * time.Millisecond
	BackoffMax = 500 * time.Millisecond
)

// Session is one client's view of its cluster.
type Session struct {
	Map      Map
	observed kv.Timestamp
	rand     Rand
	// Nearest, if set, returns the nearest untried replica of p for a follower read that needs data
	// up to bound. It returns 0 if the read should go to the leader. It must not retain tried.
	Nearest func(p *Location, bound kv.Timestamp, tried []kv.NodeID) kv.NodeID
	// Quiet, if set, reports whether nothing was received from a node recently, so that it may no
	// longer be a leader.
	Quiet func(kv.NodeID) bool
	// Writer, if set, assigns IDs to writes to revisioned keyspaces. Only a node's session has one.
	Writer *Writer
}

// New returns a session with an empty map.
func New(rand Rand) *Session { return &Session{rand: rand, Map: newMap()} }

// Observe records a timestamp received from a node.
func (s *Session) Observe(t kv.Timestamp) { s.observed = max(s.observed, t) }

// Learn applies the topology of a keyspace ("" for all). It must be newer than everything in the
// map.
func (s *Session) Learn(keyspace string, t *kv.Topology) { s.LearnAnswer(s.Map.Ask(keyspace), t) }

// LearnAnswer applies a node's response to a topology query, and observes its timestamp. Without an
// observed timestamp, the client's first commit would look older than the leader's deduplication
// window and be rejected (rule I6).
func (s *Session) LearnAnswer(q Question, t *kv.Topology) {
	s.Map.LearnAnswer(q, t)
	s.Observe(t.Heard)
}

// Observed returns the newest timestamp received from a node.
func (s *Session) Observed() kv.Timestamp { return s.observed }

// Jitter returns a random backoff delay after n consecutive failures, counted from 0.
func (s *Session) Jitter(n int) time.Duration {
	bound := BackoffMax
	if n < 7 { // 5 ms << 7 exceeds BackoffMax
		bound = min(bound, BackoffMin<<n)
	}
	return time.Duration(s.rand.Uint64() % uint64(bound+1))
}

// NewID returns a random transaction ID for a commit attempt.
func (s *Session) NewID() (id kv.TxID) {
	for id.IsZero() { // the zero ID means "no ID"
		a, b := s.rand.Uint64(), s.rand.Uint64()
		for i := range 8 {
			id[i] = byte(a >> (8 * i))
			id[8+i] = byte(b >> (8 * i))
		}
	}
	return id
}
