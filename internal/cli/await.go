package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const (
	pollEvery = 250 * time.Millisecond
	// stallDefault is how long a wait may go without progress if --timeout is not set. It exceeds
	// the core's backoff after a failed step.
	stallDefault = 30 * time.Second
)

// progress is the result of polling a long-running cluster operation once.
type progress struct {
	done   bool
	moving bool   // the operation is making progress
	text   string // description of the remaining work
}

// await calls poll until the operation is done, with no time limit as long as it makes progress. It
// prints the remaining work to standard error when that changes. exitNotice tells the user what
// state the cluster is left in if the wait ends early.
func (c *invocation) await(
	cmd *cobra.Command, exitNotice string, poll func(context.Context, clusterAdmin) (progress, error),
) error {
	waitLimit := max(stallDefault, c.globals.timeout)
	if cmd.Flags().Changed("timeout") {
		waitLimit = c.globals.timeout
	}
	moved, said, saidAt := time.Now(), "", time.Time{}
	for {
		var p progress
		err := c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) (err error) {
			p, err = poll(ctx, admin)
			return err
		})
		switch {
		case cmd.Context().Err() != nil:
			c.printNotice(exitNotice)
			return cmd.Context().Err()
		case transient(err):
			p = progress{text: kv.AsError(err).Message}
		case err != nil || p.done:
			return err
		}
		if p.moving {
			moved = time.Now()
		} else if time.Since(moved) >= waitLimit {
			return kv.Errorf(kv.Timeout, "no progress for %v: %s; %s", waitLimit, p.text, exitNotice)
		}
		if p.text != said && time.Since(saidAt) >= time.Second {
			c.printNotice(p.text)
			said, saidAt = p.text, time.Now()
		}
		pause(cmd.Context(), pollEvery)
	}
}

// transient reports whether an error may clear without intervention, for example after the core
// elects a leader.
func transient(err error) bool {
	k := kv.KindOf(err)
	return k == kv.Unavailable || k == kv.Timeout || k == kv.NotLeader || k == kv.Ambiguous
}

// printNotice writes a line to standard error. It escapes control characters, because the text may
// come from the cluster.
func (c *invocation) printNotice(text string) {
	fmt.Fprintf(c.app.err, "%s\n", output.Harmless([]byte(text)))
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
