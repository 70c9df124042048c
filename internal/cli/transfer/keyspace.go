package transfer

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/expiry/index/lookup"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// Writer is the destination of Import.
type Writer interface {
	Put(ctx context.Context, row Row) error
	// PutMany sets the keys atomically.
	PutMany(ctx context.Context, rows []Row) error
	// Partitioner returns a function that gives the partition of a key as it was last known, or 0.
	// The function does not wait for the cluster.
	Partitioner(ctx context.Context) func(key []byte) kv.PartitionID
	// Outcome reports whether a write whose response was lost has committed.
	Outcome(ctx context.Context, id kv.TxID) (client.Outcome, error)
}

// Row is one write.
type Row struct {
	Key, Value []byte
	TTL        time.Duration // 0 if the key does not expire
}

func (r Row) options() []client.WriteOption {
	if r.TTL == 0 {
		return nil
	}
	return []client.WriteOption{client.WithTTL(r.TTL)}
}

// Keyspace is the Writer and the Reader of a client's keyspace.
type Keyspace struct{ db *client.Client }

// KeyspaceOf returns the Keyspace that db uses.
func KeyspaceOf(db *client.Client) Keyspace { return Keyspace{db} }

// Get implements Reader.
func (k Keyspace) Get(ctx context.Context, key []byte) (client.Pair, error) {
	return k.db.Get(ctx, key)
}

// Outcome implements Writer.
func (k Keyspace) Outcome(ctx context.Context, id kv.TxID) (client.Outcome, error) {
	return k.db.Outcome(ctx, id)
}

// Put implements Writer.
func (k Keyspace) Put(ctx context.Context, r Row) error {
	_, err := k.db.Put(ctx, r.Key, r.Value, r.options()...)
	return err
}

// PutMany implements Writer.
func (k Keyspace) PutMany(ctx context.Context, rows []Row) error {
	_, err := k.db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for _, r := range rows {
			tx.Put(r.Key, r.Value, r.options()...)
		}
		return nil
	})
	return err
}

// Partitioner implements Writer.
func (k Keyspace) Partitioner(ctx context.Context) func(key []byte) kv.PartitionID {
	r := k.db.Admin().Router()
	ks, _ := r.Keyspace(ctx, k.db.Keyspace()) // if this fails, no partition is known, and the writes report why
	return func(key []byte) kv.PartitionID {
		p, _ := r.Lookup(ks.FullKey(key))
		return p
	}
}

// LifetimeAt returns the TTL and the lease that a key had at a timestamp, or has now if that is 0. The
// result is zero for a missing key.
func (k Keyspace) LifetimeAt(ctx context.Context, key []byte, at kv.Timestamp) (kv.Remaining, error) {
	r := k.db.Admin().Router()
	ks, err := r.OrdinaryKeyspace(ctx, k.db.Keyspace())
	if err != nil {
		return kv.Remaining{}, err
	}
	indexed := r.LifetimesFrom(ks.Name) == 0
	from := router.From{At: at, ExpiryOptions: kv.ExpiryOptions{Lifetimes: !indexed}}
	found, at, err := r.ReadMany(ctx, []kv.Key{ks.FullKey(key)}, from, nil)
	if err == nil && indexed && found[0].Ok {
		life, err := lookup.Ask(ctx, r, ks.FullKey(key), found[0].Row.Version, max(at, found[0].Row.Version))
		return life, orNil(err)
	}
	if err != nil || found[0].Row.Life == nil {
		return kv.Remaining{}, orNil(err)
	}
	life := found[0].Row.Life
	return kv.Remaining{End: life.Ends, Lease: life.Lease, Over: life.Ends != 0 && life.Ends <= r.Present()}, nil
}
