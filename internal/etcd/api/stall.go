package api

import (
	"fmt"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// pollHealth records whether the hub's polls succeed. Even an idle keyspace responds every
// pollWait, so a long time without a success means that watchers are stalled. It has its own mutex,
// so that it can report a hub that hangs.
type pollHealth struct {
	mu    sync.Mutex
	since time.Time // time of the last success or the first poll; zero while not polling
	cause *kv.Error // error of the last poll; nil if it succeeded
}

// polled records the outcome of a poll. It is also called with nil when polling starts.
func (p *pollHealth) polled(err *kv.Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cause = err
	if err == nil {
		p.since = time.Now()
	}
}

func (p *pollHealth) stopped() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.since = time.Time{}
}

// Problems returns a problem if this server has watchers and has been unable to fetch changes for
// them for kv.FeedStalledAfter.
func (s *Server) Problems() []kv.Problem {
	p := &s.hub.health
	p.mu.Lock()
	defer p.mu.Unlock()
	stalled := time.Since(p.since)
	if p.since.IsZero() || stalled < kv.FeedStalledAfter {
		return nil
	}
	cause := "a request for changes has not returned"
	if p.cause != nil {
		cause = p.cause.Message
	}
	return []kv.Problem{{
		Sort: kv.ProblemFeeds,
		Text: fmt.Sprintf("the watches of its etcd port have made no progress for %v: %s",
			stalled.Round(time.Second), cause),
	}}
}
