package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

// addWithin runs the command add, with the bounds in its flags if it has any. In a transaction, the sum is 0.
func addWithin(
	ctx context.Context, c *invocation, cmd *cobra.Command, l *lifetimeFlags, key []byte, n int64,
) (_ int64, _ client.Commit, err error) {
	want, err := c.condition(cmd)
	if err != nil {
		return 0, client.Commit{}, err
	}
	opts, err := l.options(ctx, c)
	if err != nil {
		return 0, client.Commit{}, err
	}
	if want.Kind != kv.ExpectNothing {
		opts = append(opts, client.If(opentx.Condition(want)))
	}
	if c.app.session != nil {
		done, err := c.app.session.In(c.globals.keyspace).Add(key, n, opts...)
		return 0, done, err
	}
	db, err := c.client(ctx)
	if err != nil {
		return 0, client.Commit{}, err
	}
	sum, done, err := db.Add(ctx, key, n, opts...)
	return sum, done, withKey(key, err)
}

// getOne reads a key, and claims it if forUpdate is set.
func getOne(
	ctx context.Context, c *invocation, d opentx.Data, key []byte, b query.Bound, forUpdate bool,
) (client.Pair, error) {
	if !forUpdate {
		return d.Get(ctx, key, b)
	}
	if c.app.session == nil {
		return client.Pair{}, usage("--for-update needs a transaction: use begin to open one")
	}
	return c.app.session.In(c.globals.keyspace).GetForUpdate(ctx, key)
}
