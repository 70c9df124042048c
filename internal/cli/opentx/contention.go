package opentx

import (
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
		d.note(step{name: "get " + literal.FormatKey(key), first: first, run: func(
			ctx context.Context, tx *client.Tx,
		) (shown, error) {
			return shownValue(tx.GetForUpdate(ctx, key))
		}})
	}
	return p, err
}
