package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const (
	callTimeout    = 5 * time.Second // per operation; after a timeout, its outcome is queried
	outcomeTimeout = time.Minute     // time after the load ends for resolving all outcomes
)

// crew runs the goroutines of a load until it is stopped. It counts their writes by outcome and
// collects the violations that they find.
type crew struct {
	t       testing.TB
	cluster *cluster.Cluster
	stop    context.CancelFunc
	ctx     context.Context
	late    time.Time // deadline for outcome queries; set before ctx is canceled
	group   sync.WaitGroup

	committed       atomic.Int64 // writes known to have committed
	unknown         atomic.Int64 // ambiguous writes, whose response was lost
	foundCommitted  atomic.Int64 // ambiguous writes that proved to be committed
	foundAborted    atomic.Int64 // ambiguous writes that proved to be aborted
	refused         atomic.Int64 // writes that failed with a definite error
	failuresNoticed atomic.Int64

	mu       sync.Mutex
	failures []string
}

// begin creates the crew's context. It registers a cleanup that stops the crew and reports
// violations, even if the test ends early for another reason.
func (c *crew) begin() {
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.t.Cleanup(func() {
		c.end()
		c.report()
	})
}

func (c *crew) run(f func()) { c.group.Go(f) }

func (c *crew) stopped() bool { return c.ctx.Err() != nil }

// end stops all goroutines, and waits while they resolve the outcomes of writes in flight.
func (c *crew) end() {
	if !c.stopped() {
		c.late = time.Now().Add(outcomeTimeout)
		c.stop()
	}
	c.group.Wait()
}

// failf records a violation. It keeps only the first few messages, because one bug may cause
// thousands.
func (c *crew) failf(format string, args ...any) {
	const failuresMax = 10
	c.failuresNoticed.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.failures) < failuresMax {
		c.failures = append(c.failures, fmt.Sprintf(format, args...))
	}
}

// report fails the test with each recorded violation that it has not reported before.
func (c *crew) report() {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.failures {
		c.t.Error(f)
	}
	c.failures = nil
}

// fate is the final outcome of a write.
type fate uint8

const (
	happened fate = iota + 1
	didNot
	unknown // still unresolved when the outcome queries ended
)

// refusals lists the kinds of definite write failure that an injected fault can cause.
var refusals = []kv.Kind{kv.Unavailable, kv.NotLeader, kv.Timeout, kv.Canceled, kv.StaleTerm, kv.Aborted}

// settle determines the outcome of a write from its error. If the error is ambiguous, it queries
// the cluster. An unexpected error or an unresolved outcome is a violation.
func (c *crew) settle(by *client.Client, what string, err error) fate {
	var ambiguous *client.AmbiguousError
	switch {
	case err == nil:
		c.committed.Add(1)
		return happened
	case !errors.As(err, &ambiguous):
		c.refused.Add(1)
		if !slices.Contains(refusals, kv.KindOf(err)) {
			c.failf("%s: an error that no fault explains: %v", what, err)
		}
		return didNot
	}
	c.unknown.Add(1)
	switch o, err := c.outcome(by, ambiguous); {
	case o == client.Committed:
		c.committed.Add(1)
		c.foundCommitted.Add(1)
		return happened
	case o == client.Aborted:
		c.foundAborted.Add(1)
		return didNot
	default:
		c.failf("%s: its outcome is not to be had: %v, %v", what, o, err)
		return unknown
	}
}

// outcome queries the outcome of a write, alternately by token and by ID, until it is known. Once
// the load has stopped, it gives up at c.late or if the test has failed.
func (c *crew) outcome(by *client.Client, of *client.AmbiguousError) (client.Outcome, error) {
	for try := 0; ; try++ {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		var o client.Outcome
		var err error
		if try%2 == 0 {
			o, err = by.OutcomeOf(ctx, of.Token)
		} else {
			o, err = by.Outcome(ctx, of.ID)
		}
		cancel()
		if err == nil && o != client.Unknown {
			return o, nil
		}
		if kv.KindOf(err) == kv.Invalid {
			c.failf("the outcome of %s: %v", of.ID, err)
		}
		if c.stopped() && (c.t.Failed() || time.Now().After(c.late)) {
			return o, err
		}
		time.Sleep(10 * time.Millisecond) // avoid spinning on immediate failures
	}
}

// call returns the context for one operation. Stopping the load also cancels it, which exercises
// the cancellation of requests in flight.
func (c *crew) call() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, callTimeout)
}

// rest pauses between operations to let other goroutines run. It pauses longer after an error.
func (c *crew) rest(err error) {
	const pause, errorPause = time.Millisecond, 20 * time.Millisecond
	if err != nil {
		time.Sleep(errorPause)
		return
	}
	time.Sleep(pause)
}

// Await waits until n more writes have committed or a violation is found.
func (c *crew) Await(n int64) {
	c.t.Helper()
	from := c.committed.Load()
	c.cluster.Eventually(c.t, fmt.Sprintf("%d more writes", n), func() error {
		if got := c.committed.Load() - from; got < n && !c.broken() {
			return fmt.Errorf("only %d; refused %d, unknown %d in all", got, c.refused.Load(), c.unknown.Load())
		}
		return nil
	})
}

// broken reports whether a violation has been found.
func (c *crew) broken() bool { return c.failuresNoticed.Load() > 0 }
