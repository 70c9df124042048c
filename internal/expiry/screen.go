package expiry

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kvd-db/kvd/internal/expiry/sweep"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/kv"
)

const (
	// timestampWait is how long reads of old versions wait for a node's first timestamp, which shows
	// whether the time is in doubt. After that they are served, because they do not need the core.
	timestampWait = 2 * time.Second
	// timestampPoll is the interval at which a starting node looks for its first timestamp.
	timestampPoll = 20 * time.Millisecond
)

// Screen fails a node's reads of keys that are due only by wall clocks that are in doubt (rule T15). It
// must see all requests from the node's start on, and a Sweeper keeps it current.
type Screen struct {
	wall     func() time.Time
	observed func() kv.Timestamp
	started  time.Time

	reviewed  atomic.Bool // doubt is valid
	doubt     atomic.Pointer[sweep.Doubt]
	firstSeen atomic.Int64 // time of the first request, as a time.Duration since started
}

// NewScreen returns the Screen of a node, given its wall clock and its newest timestamp.
func NewScreen(wall func() time.Time, observed func() kv.Timestamp) *Screen {
	return &Screen{wall: wall, observed: observed, started: time.Now()}
}

func (s *Screen) now() kv.Timestamp { return kv.MakeTimestamp(max(s.wall().UnixMilli(), 0), 0) }

// Doubt returns what the node must refuse at present, or nil. It is safe for concurrent use, and does not
// block.
func (s *Screen) Doubt() *sweep.Doubt {
	if s.reviewed.Load() {
		return s.doubt.Load()
	}
	// Until the first review, only the node's newest timestamp can rule out an outage.
	if observed := s.observed(); observed == 0 {
		age := int64(time.Since(s.started))
		s.firstSeen.CompareAndSwap(0, age)
		if time.Duration(age-s.firstSeen.Load()) > timestampWait {
			return nil
		}
	} else if !sweep.Lags(observed, s.now()) {
		return nil
	}
	return sweep.Suspected(s.now())
}

// watchTime keeps the screen current until ctx is done. It does not pause while the Doubt is
// incomplete, because such a Doubt fails the reads of all old versions.
func (s *Sweeper) watchTime(ctx context.Context) {
	screen := s.options.Screen
	for ctx.Err() == nil {
		pause, present := sweepInterval, s.options.Router.Present()
		if present == 0 {
			pause = timestampPoll
		} else if err := s.reviewTime(ctx, present); err != nil {
			s.options.Router.ReportRetry("finding the keys that may have expired in an outage", err)
		} else if !screen.doubt.Load().Complete() {
			continue
		}
		select {
		case <-ctx.Done():
		case <-cadence.Next(pause):
		}
	}
}

// reviewTime updates the screen. It sends no request while timestamps are close to the node's wall clock.
func (s *Sweeper) reviewTime(ctx context.Context, present kv.Timestamp) *kv.Error {
	screen, c := s.options.Screen, cluster{s, ctx}
	doubt := screen.doubt.Load()
	if doubt == nil && !sweep.Lags(present, screen.now()) {
		screen.reviewed.Store(true)
		return nil
	}
	clock, err := c.ClusterTime()
	if err != nil {
		return err
	}
	if clock.Now == 0 {
		return kv.Errorf(kv.Unavailable, "cluster time is not established yet")
	}
	var index kv.Keyspace
	if _, doubted := clock.InDoubt(); doubted || doubt != nil {
		if index, err = s.options.Router.OrdinaryKeyspace(ctx, kv.KeyspaceExpiry); err != nil &&
			err.Kind != kv.NotFound {
			return err
		}
	}
	doubt, err = doubt.Review(c, index, clock)
	// Review returns a usable Doubt even with an error. It is stored before the flag is set, so
	// that Screen.Doubt never mistakes a missing result for the absence of doubt.
	screen.doubt.Store(doubt)
	screen.reviewed.Store(true)
	return err
}
