package opentx

import (
	"cmp"
	"context"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/literal"
)

// GetForUpdate is like Get, and also claims the key, as does Retry.
func (d *View) GetForUpdate(ctx context.Context, key []byte) (client.Pair, error) {
	if err := d.writable(); err != nil {
		return client.Pair{}, err
	}
	p, err := in(d.session.tx, d.keyspace).GetForUpdate(ctx, key)
	if first, bad := shownValue(p, err); bad == nil {
		d.note(step{name: "get " + literal.Format(key), first: first, run: func(
			ctx context.Context, tx *client.Tx,
		) (shown, error) {
			return shownValue(tx.GetForUpdate(ctx, key))
		}})
	}
	return p, err
}

// AddIf is like Add, but the commit fails unless the key meets a condition.
func (d *View) AddIf(key []byte, want client.Expect, delta int64) (client.Commit, error) {
	if err := cmp.Or(checkSizes(key, nil), d.writable()); err != nil {
		return client.Commit{}, err
	}
	return d.write("add "+literal.Format(key), func(tx *client.Tx) { tx.AddIf(key, want, delta) })
}
