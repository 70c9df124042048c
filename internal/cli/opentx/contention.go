package opentx

import (
	"cmp"
	"context"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/store"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// contends returns an error unless the transaction is writable and a store.Contender.
func (d *data) contends() error {
	if _, ok := d.session.tx.(store.Contender); !ok && d.session.tx != nil {
		return kv.Errorf(kv.Invalid, "this store supports neither claims nor bounds")
	}
	return d.writable()
}

// GetForUpdate is like Get, and also claims the key, as does Retry.
func (d *data) GetForUpdate(ctx context.Context, key []byte) (store.Pair, error) {
	if err := d.contends(); err != nil {
		return store.Pair{}, err
	}
	p, err := in(d.session.tx, d.keyspace).(store.Contender).GetForUpdate(ctx, key)
	if first, bad := shownValue(p, err); bad == nil {
		d.note(step{name: "get " + literal.Format(key), first: first, run: func(ctx context.Context, tx store.Tx) (shown, error) {
			return shownValue(tx.(store.Contender).GetForUpdate(ctx, key))
		}})
	}
	return p, err
}

// AddIf is like Add, but the commit fails unless the key meets a condition.
func (d *data) AddIf(_ context.Context, key []byte, want client.Expect, delta int64, l store.Lifetime) (int64, store.Commit, error) {
	if l != (store.Lifetime{}) {
		return 0, store.Commit{}, kv.Errorf(kv.Invalid, "add with --ttl, --keep-ttl or --lease cannot run in a transaction: commit or rollback first")
	}
	if err := cmp.Or(checkSizes(key, nil), d.contends()); err != nil {
		return 0, store.Commit{}, err
	}
	done, err := d.write("add "+literal.Format(key), func(tx store.Tx) { tx.(store.Contender).AddIf(key, want, delta) })
	return 0, done, err
}
