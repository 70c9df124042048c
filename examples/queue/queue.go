// Package queue is a recipe for a work queue whose throughput grows with its consumers. Copy it
// into your program.
//
// An item's key starts with the time from which it may be taken. Take moves an item into the future
// by a timeout, which hides it from other consumers, and Finish deletes it. If its consumer dies,
// the item reappears when the timeout has passed.
//
// Each item is finished exactly once, together with the writes that record its results. Effects
// outside the database are repeated if a consumer dies or exceeds the timeout. Items are taken
// roughly in the order in which they were pushed. Wrong clocks affect that order and the timeouts,
// but no guarantee.
package queue

import (
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
)

// These errors are returned by Take and Finish.
var (
	ErrEmpty = errors.New("queue: no item is waiting")
	ErrLost  = errors.New("queue: the item was finished, or another consumer took it after the timeout")
)

// choices is the number of oldest items among which Take chooses. Consumers conflict only if they
// choose the same item within one commit's time. A value of 1 takes items in strict order.
const choices = 32

// Queue is a queue in a keyspace. Any number of processes may use it at once.
type Queue struct {
	Client *client.Client
	Keys   tuple.Subspace
}

// Item is an item that a consumer has taken.
type Item struct {
	Value []byte
	key   []byte
}

// keyAt returns a new key for an item that may be taken from t on.
func (q Queue) keyAt(t time.Time) []byte { return q.Keys.Pack(tuple.Tuple{t.UnixNano(), rand.Text()}) }

// in returns the handle of tx for the queue's keyspace. The transaction may have begun in another.
func (q Queue) in(tx *client.Tx) *client.Tx {
	if q.Client == nil { // a producer needs no client of its own
		return tx
	}
	return tx.In(q.Client.Keyspace())
}

// Push adds an item when tx commits. It never conflicts.
func (q Queue) Push(tx *client.Tx, value []byte) {
	q.in(tx).Put(q.keyAt(time.Now()), value)
}

// Take returns one of the oldest items, and hides it from other consumers for timeout.
func (q Queue) Take(ctx context.Context, timeout time.Duration) (Item, error) {
	item, _, err := client.UpdateValue(ctx, q.Client, func(ctx context.Context, tx *client.Tx) (Item, error) {
		// An ordinary scan would conflict with every other consumer's Take.
		waiting := client.Range{Start: q.Keys.Range().Start, End: q.keyAt(time.Now())}
		var keys [][]byte
		for p, err := range tx.Peek().Scan(ctx, waiting, client.Limit(choices), client.KeysOnly()) {
			if err != nil {
				return Item{}, err
			}
			keys = append(keys, p.Key)
		}
		if len(keys) == 0 {
			return Item{}, ErrEmpty
		}
		// This read does conflict, so only one consumer can move the item.
		p, err := tx.Get(ctx, keys[mathrand.IntN(len(keys))])
		if err != nil {
			return Item{}, err
		}
		item := Item{Value: p.Value, key: q.keyAt(time.Now().Add(timeout))}
		tx.Delete(p.Key)
		tx.Put(item.key, item.Value)
		return item, nil
	})
	return item, err
}

// Finish deletes an item when tx commits. Write the item's results in the same transaction, and
// return the error from its function.
func (q Queue) Finish(ctx context.Context, tx *client.Tx, item Item) error {
	tx = q.in(tx)
	_, err := tx.Get(ctx, item.key)
	if errors.Is(err, client.ErrNotFound) {
		return ErrLost
	}
	tx.Delete(item.key)
	return err
}
