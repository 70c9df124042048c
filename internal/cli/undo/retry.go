package undo

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// retryFor is how long one step is retried. It outlasts an election or the restart of a node.
const retryFor = time.Minute

// cluster sends the requests of one undo.
type cluster struct {
	Options
	router *router.Router
}

// transient reports whether a step can succeed when it is repeated.
func transient(err *kv.Error) bool {
	switch err.Kind {
	case kv.Unavailable, kv.Timeout, kv.Ambiguous, kv.Expired, kv.NotLeader,
		kv.WrongPartition, kv.StaleTerm, kv.Conflict, kv.Aborted:
		return true
	}
	return false
}

// backOff waits before another attempt at a step, or returns false if there should be none.
func (c *cluster) backOff(ctx context.Context, err *kv.Error, began time.Time, failures int) bool {
	return transient(err) && time.Since(began) < retryFor && c.router.Wait(ctx, c.router.Jitter(failures))
}

// retry sends an idempotent request until it succeeds or backOff gives up.
func (c *cluster) retry(ctx context.Context, request func(context.Context) *kv.Error) *kv.Error {
	for began, failures := time.Now(), 0; ; failures++ {
		attempt, cancel := context.WithTimeout(ctx, c.Timeout)
		err := request(attempt)
		cancel()
		if err == nil || !c.backOff(ctx, err, began, failures) {
			return err
		}
	}
}
