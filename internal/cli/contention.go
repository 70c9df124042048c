package cli

import (
	"context"
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/store"
)

// addWithin runs the command add, with the bounds in its flags if it has any.
func addWithin(ctx context.Context, c *invocation, cmd *cobra.Command, l *lifetimeFlags, d store.Data, key []byte, n int64) (_ int64, _ store.Commit, err error) {
	limits, bounded := [2]int64{math.MinInt64, math.MaxInt64}, false
	for i, name := range []string{"if-at-least", "if-at-most"} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			bounded = true
			if limits[i], err = strconv.ParseInt(c.text(f.Value.String()), 10, 64); err != nil { // an integer flag would read 010 as 8
				return 0, store.Commit{}, usage("--%s %q: must be an integer between -2^63 and 2^63-1", name, f.Value)
			}
		}
	}
	adder, ok := d.(interface {
		AddIf(context.Context, []byte, client.Expect, int64, store.Lifetime) (int64, store.Commit, error)
	})
	switch {
	case !bounded:
		return l.addTo(ctx, c, d, key, n)
	case limits[0] > limits[1]:
		return 0, store.Commit{}, usage("--if-at-least must not exceed --if-at-most")
	case !ok:
		return 0, store.Commit{}, usage("this store does not support --if-at-least and --if-at-most")
	}
	life, err := l.lifetime(ctx, c)
	if err != nil {
		return 0, store.Commit{}, err
	}
	return adder.AddIf(ctx, key, client.Between(limits[0], limits[1]), n, life)
}

// getOne reads a key, and claims it if forUpdate is set.
func getOne(ctx context.Context, d store.Data, key []byte, b store.Bound, forUpdate bool) (store.Pair, error) {
	if !forUpdate {
		return d.Get(ctx, key, b)
	}
	tx, ok := d.(interface {
		GetForUpdate(context.Context, []byte) (store.Pair, error)
	})
	if !ok {
		return store.Pair{}, usage("--for-update needs a transaction: use begin to open one")
	}
	return tx.GetForUpdate(ctx, key)
}
