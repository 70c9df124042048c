package cli

import (
	"context"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/query"
)

// addWithin runs the command add, with the bounds in its flags if it has any. In a transaction, the sum is 0.
func addWithin(
	ctx context.Context, c *invocation, cmd *cobra.Command, l *lifetimeFlags, key []byte, n int64,
) (_ int64, _ client.Commit, err error) {
	limits, bounded := [2]int64{math.MinInt64, math.MaxInt64}, false
	for i, name := range []string{"if-at-least", "if-at-most"} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			bounded = true
			// An integer flag would read 010 as 8.
			if limits[i], err = strconv.ParseInt(c.text(f.Value.String()), 10, 64); err != nil {
				return 0, client.Commit{}, usage("--%s %q: must be an integer between -2^63 and 2^63-1", name, f.Value)
			}
		}
	}
	if limits[0] > limits[1] {
		return 0, client.Commit{}, usage("--if-at-least must not exceed --if-at-most")
	}
	opts, err := l.options(ctx, c)
	if err != nil {
		return 0, client.Commit{}, err
	}
	if bounded {
		opts = append(opts, client.If(client.Between(limits[0], limits[1])))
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
