package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Addition adds Delta to a key that holds a decimal integer. A missing key counts as 0.
type Addition struct {
	Key   []byte
	Delta int64
	// If, unless it is zero, is a bound on the value before the addition: Between, AtLeast or AtMost.
	If Expect
}

// Adder applies atomic sets of additions, such as transfers, to keys that many goroutines write.
// It saves CPU time by having one commit in flight, and combining the calls that arrive in the meantime
// into the next one.
//
// Each call succeeds or fails as if the calls had run one at a time. However, calls that are combined
// return the same Commit, and reads, watches and histories see only their net effect. Use Tx.AddIf
// if each call must be a version of its own.
//
// An Adder is safe for concurrent use, and needs no cleanup. Share one among the goroutines that
// write the same keys. A key that is locked or unavailable delays all calls of the Adder.
type Adder struct {
	client *Client

	mu      sync.Mutex
	queue   []*adderCall // the calls that are not in flight, oldest first
	running bool         // a goroutine is in run
}

type adderCall struct {
	ctx       context.Context
	client    Client // tied to the cluster that was current when the call began
	additions []Addition
	done      chan struct{} // closed once commit and err are set
	commit    Commit
	err       error
}

// adderCallsMax limits the calls in one commit, and so the work that one failing call repeats.
const adderCallsMax = 256

// NewAdder returns an Adder for the client's keyspace.
func (c *Client) NewAdder() *Adder { return &Adder{client: c} }

// Add applies all additions or none. Their keys must differ. If a bound does not hold, the error is an
// *ExpectationError. If the outcome is unknown, it is an *AmbiguousError, as for Update.
//
//	_, err := adder.Add(ctx,
//		client.Addition{Key: from, Delta: -amount, If: client.AtLeast(amount)},
//		client.Addition{Key: to, Delta: amount})
func (a *Adder) Add(ctx context.Context, additions ...Addition) (Commit, error) {
	if err := checkAdditions(additions); err != nil {
		return Commit{}, typed(err)
	}
	call := &adderCall{ctx: ctx, client: *a.client, additions: additions, done: make(chan struct{})}
	a.mu.Lock()
	a.queue = append(a.queue, call)
	if !a.running {
		a.running = true
		go a.run()
	}
	a.mu.Unlock()
	select {
	case <-call.done:
	case <-ctx.Done():
		a.mu.Lock()
		a.dropEnded()
		a.mu.Unlock()
		<-call.done // if the call is in flight, its commit is being canceled
	}
	return call.commit, call.err
}

func (c *adderCall) finish(commit Commit, err error) {
	c.commit = commit
	c.err = err
	close(c.done)
}

// dropEnded fails the queued calls whose contexts have ended. a.mu must be held.
func (a *Adder) dropEnded() {
	a.queue = slices.DeleteFunc(a.queue, func(c *adderCall) bool {
		if c.ctx.Err() == nil {
			return false
		}
		c.finish(Commit{}, typed(ended(c.ctx)))
		return true
	})
}

// run commits the queued calls, and returns when there are none left.
func (a *Adder) run() {
	var again []*adderCall
	for limit := adderCallsMax; ; {
		calls, net := a.take(again, limit)
		if len(calls) == 0 {
			return
		}
		// If a commit failed and it is not known which call caused that, try the first half alone.
		again = a.commit(calls, net)
		if len(again) == len(calls) {
			limit = max(len(calls)/2, 1)
		} else {
			limit = adderCallsMax
		}
	}
}

// take returns the calls in again to the front of the queue. It then removes up to limit calls that
// can be combined, and returns them with their net effect.
func (a *Adder) take(again []*adderCall, limit int) ([]*adderCall, *netAdditions) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queue = slices.Insert(a.queue, 0, again...)
	a.dropEnded()
	net, n := &netAdditions{}, 0
	for n < min(len(a.queue), limit) && a.queue[n].client.shared == a.queue[0].client.shared {
		combined := net.combine(a.queue[n].additions)
		if !combined {
			break
		}
		n++
	}
	calls := slices.Clone(a.queue[:n])
	a.queue = slices.Delete(a.queue, 0, n)
	// This changes under the same lock as the queue, so Add either sees that run will take its
	// call, or starts another goroutine.
	a.running = n > 0
	return calls, net
}

// commit commits the net effect of the calls. It finishes those whose result is then known, and returns
// the others, which have had no effect.
func (a *Adder) commit(calls []*adderCall, net *netAdditions) (again []*adderCall) {
	done, err := a.update(calls, net)
	if len(calls) == 1 {
		calls[0].finish(done, err)
		return nil
	}
	interrupted := slices.ContainsFunc(calls, func(c *adderCall) bool { return c.ctx.Err() != nil })
	var unknown *AmbiguousError
	var unmet *ExpectationError
	var failure *kv.Error
	switch {
	case err == nil:
	case errors.As(err, &unknown):
		// The commit may have been applied, so the calls must not simply run again.
		if interrupted {
			return a.settle(calls, done, unknown)
		}
	case errors.As(err, &unmet):
		for _, c := range calls {
			if violates(c.additions, unmet) {
				c.finish(Commit{ID: done.ID}, err)
			} else {
				again = append(again, c)
			}
		}
		return again
	// The error is not ambiguous, so nothing was applied. take drops the calls that have ended.
	case interrupted:
		return calls
	case errors.As(err, &failure) &&
		(failure.Kind == kv.Invalid || failure.Kind == kv.Limit || failure.Kind == kv.Denied):
		return calls // these errors may concern only one call
	default:
		// The commit had the timeout of the first call. Later calls with a deadline have time left.
		for i, c := range calls {
			if _, ok := c.ctx.Deadline(); ok && i > 0 {
				again = append(again, c)
			} else {
				c.finish(done, err)
			}
		}
		return again
	}
	for _, c := range calls {
		c.finish(done, err)
	}
	return nil
}

func (a *Adder) update(calls []*adderCall, net *netAdditions) (Commit, error) {
	ctx, cancel := anyEnded(calls)
	defer cancel()
	return calls[0].client.Update(ctx, func(_ context.Context, tx *Tx) error {
		for _, x := range net.list {
			tx.add(x.Key, x.Delta, writeSettings{expect: x.If})
		}
		return nil
	})
}

// anyEnded returns a context with the values of the first call, which ends when that of any call does.
func anyEnded(calls []*adderCall) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(calls[0].ctx)
	stops := make([]func() bool, len(calls)-1)
	for i, c := range calls[1:] {
		stops[i] = context.AfterFunc(c.ctx, cancel)
	}
	return ctx, func() {
		cancel()
		for _, stop := range stops {
			stop()
		}
	}
}

// settle handles a commit that was interrupted because some of its callers gave up. Those receive the
// ambiguous error, while settle queries the outcome for the others. It returns the calls to run again.
func (a *Adder) settle(calls []*adderCall, done Commit, unknown *AmbiguousError) []*adderCall {
	ref, _ := parseToken(unknown.Token) // an invalid token fails the query
	for {
		calls = slices.DeleteFunc(calls, func(c *adderCall) bool {
			gone := c.ctx.Err() != nil
			if gone {
				c.finish(done, unknown)
			}
			return gone
		})
		if len(calls) == 0 {
			return nil
		}
		ctx, cancel := anyEnded(calls)
		outcome, at, _ := calls[0].client.ask(ctx, ref)
		interrupted := ctx.Err() != nil
		cancel()
		var err error = unknown
		switch {
		case outcome == Aborted:
			return calls
		case outcome == Committed:
			done.Timestamp = at
			err = nil
		case interrupted:
			continue
		}
		for _, c := range calls {
			c.finish(done, err)
		}
		return nil
	}
}
