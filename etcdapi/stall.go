package etcdapi

import (
	"fmt"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// pollHealth records whether the hub's polls succeed. An idle keyspace answers a poll every
// pollWait, so a long time without a success means that watchers receive nothing. It has a lock of
// its own, so that it can report a hub that hangs.
type pollHealth struct {
	mu    sync.Mutex
	since time.Time // of the last success, or of the first poll; zero: the hub does not poll
	cause *kv.Error // of the last poll; nil: it succeeded
}

// polled notes the outcome of a poll, or with nil also that polling begins.
func (p *pollHealth) polled(err *kv.Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cause = err; err == nil {
		p.since = time.Now()
	}
}

func (p *pollHealth) stopped() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.since = time.Time{}
}

// Problems reports it if this server has watchers, and has been unable to fetch changes for them
// for kv.FeedStalledAfter.
func (s *Server) Problems() []kv.Problem {
	p := &s.hub.health
	p.mu.Lock()
	defer p.mu.Unlock()
	stalled := time.Since(p.since)
	if p.since.IsZero() || stalled < kv.FeedStalledAfter {
		return nil
	}
	cause := "a request for changes does not return"
	if p.cause != nil {
		cause = p.cause.Message
	}
	return []kv.Problem{{Sort: kv.ProblemFeeds, Text: fmt.Sprintf("the watches of its etcd port have made no progress for %v: %s", stalled.Round(time.Second), cause)}}
}
