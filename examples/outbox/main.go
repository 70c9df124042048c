// Command outbox places orders, and awards a loyalty point for each in another process. It is a recipe for
// processing events exactly once and in commit order. Copy it into your program.
//
//	outbox HOST:PORT,... order CUSTOMER
//	outbox HOST:PORT,... consume
//
// The consumer's position is an ordinary key. Unlike the token of a watch, it never becomes too old, and it
// is restored from a backup together with the events and their effects.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"log"
	"os"
	"slices"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
)

var (
	orders = tuple.Sub("order")  // ("order", ID) = customer
	events = tuple.Sub("outbox") // ("outbox", versionstamp) = customer
	points = tuple.Sub("points") // ("points", customer) = counter
	// cursor holds the key of the last event that was processed. Each consumer has its own.
	cursor = tuple.Tuple{"cursor", "points"}.Pack()
)

const batchEvents = 100

// placeOrder stores an order and its event atomically. Concurrent calls do not conflict.
func placeOrder(ctx context.Context, db *client.Client, customer string) error {
	_, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Put(orders.Pack(tuple.Tuple{rand.Text()}), []byte(customer))
		tx.Append(events.Bytes(), []byte(customer))
		return nil
	})
	return err
}

// consume processes events until an error occurs. The watch only wakes it up, so it saves no token.
func consume(ctx context.Context, db *client.Client) error {
	var done client.Timestamp // all events up to it are processed
	for e, err := range db.Watch(ctx, events.Range()) {
		// The first event says that the watch has started, so nothing after the backlog goes unnoticed.
		if err == nil && (done == 0 || e.Kind == client.Put && e.Pair.Version > done) {
			done, err = catchUp(ctx, db)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// catchUp processes all events up to the timestamp that it returns.
func catchUp(ctx context.Context, db *client.Client) (done client.Timestamp, err error) {
	for n := batchEvents; n == batchEvents && err == nil; {
		_, err = db.Update(ctx, func(ctx context.Context, tx *client.Tx) (err error) {
			if n, err = processBatch(ctx, tx); err == nil {
				done, err = tx.Timestamp(ctx)
			}
			return err
		})
	}
	return done, err
}

// processBatch commits the effects of the next events together with the cursor, and returns their number. An
// effect outside the database, such as an email, would be repeated if the transaction runs again.
func processBatch(ctx context.Context, tx *client.Tx) (n int, _ error) {
	unread := events.Range()
	last, err := tx.Get(ctx, cursor) // if two processes take the same batch, only one commits
	if err == nil {
		unread.Start = slices.Concat(last.Value, []byte{0})
	} else if !errors.Is(err, client.ErrNotFound) {
		return 0, err
	}
	// An ordinary scan would conflict with new appends. They sort after this batch, so they do not matter.
	for e, err := range tx.Peek().Scan(ctx, unread, client.Limit(batchEvents)) {
		if err != nil {
			return 0, err
		}
		tx.Add(points.Pack(tuple.Tuple{string(e.Value)}), 1)
		tx.Put(cursor, e.Key)
		n++
	}
	return n, nil
}

func main() {
	ordering := len(os.Args) == 4 && os.Args[2] == "order"
	if !ordering && (len(os.Args) != 3 || os.Args[2] != "consume") {
		log.Fatal("usage: outbox HOST:PORT,... (order CUSTOMER | consume)")
	}
	ctx := context.Background()
	db, err := client.Open(ctx, os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	if ordering {
		err = placeOrder(ctx, db, os.Args[3])
	} else {
		err = consume(ctx, db)
	}
	if err != nil {
		log.Fatal(err)
	}
}
