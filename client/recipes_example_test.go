package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
)

func orDie(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// This example shows a counter that many goroutines increment concurrently. Add does not read the
// key, so there are no conflicts to retry.
func Example_counter() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	var visitors sync.WaitGroup
	for range 10 {
		visitors.Go(func() {
			_, _, err := c.Add(ctx, []byte("visits"), 1)
			orDie(err)
		})
	}
	visitors.Wait()
	p, err := c.Get(ctx, []byte("visits"))
	fmt.Println(string(p.Value), err)
	// Output: 10 <nil>
}

// This example shows a queue whose consumers rarely conflict. Each peeks at the oldest items and
// takes one at random. The package examples/queue extends it to work that takes a while.
func Example_queue() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	queue := tuple.Sub("queue")
	push := func(item string) {
		place, _, err := c.Add(ctx, []byte("queue-places"), 1) // gaps in the sequence are harmless
		orDie(err)
		_, err = c.Put(ctx, queue.Pack(tuple.Tuple{place}), []byte(item))
		orDie(err)
	}
	pop := func(ctx context.Context, tx *client.Tx) (string, error) {
		var oldest [][]byte
		for p, err := range tx.Peek().Scan(ctx, queue.Range(), client.Limit(32), client.KeysOnly()) {
			if err != nil {
				return "", err
			}
			oldest = append(oldest, p.Key)
		}
		if len(oldest) == 0 {
			return "(empty)", nil
		}
		p, err := tx.Get(ctx, oldest[rand.IntN(len(oldest))]) // the only read that can conflict
		tx.Delete(p.Key)                                      // the item's results can be written in the same transaction
		return string(p.Value), err
	}
	push("wash")
	push("dry")
	for range 3 {
		item, _, err := client.UpdateValue(ctx, c, pop)
		orDie(err)
		fmt.Println(item)
	}
	// Unordered output:
	// wash
	// dry
	// (empty)
}

// This example shows a secondary index. It is updated in the same transaction as the record, so the
// two always agree.
func Example_secondaryIndex() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	cityOf, byCity := tuple.Sub("user"), tuple.Sub("user-by-city")
	move := func(user, city string) {
		_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			key := cityOf.Pack(tuple.Tuple{user})
			if old, err := tx.Get(ctx, key); err == nil {
				tx.Delete(byCity.Pack(tuple.Tuple{string(old.Value), user}))
			} else if !errors.Is(err, client.ErrNotFound) {
				return err
			}
			tx.Put(key, []byte(city))
			tx.Put(byCity.Pack(tuple.Tuple{city, user}), nil)
			return nil
		})
		orDie(err)
	}
	move("ann", "Oslo")
	move("bob", "Oslo")
	move("ann", "Lima")
	for p, err := range c.Scan(ctx, byCity.Sub("Oslo").Range()) {
		orDie(err)
		fmt.Println(byCity.Unpack(p.Key))
	}
	// Output: @("Oslo","bob") <nil>
}

// This example shows a lock with a fence. A former owner is rejected both by the check of its lock
// and by the next owner's token.
func Example_fencedLock() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	fence := []byte("report-fence")
	write := func(lock *client.Lock, text string) error {
		_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
			tx.Put([]byte("report"), []byte(text))
			return tx.FenceOwner(ctx, fence, lock)
		})
		return err
	}
	acquire := func() *client.Lock {
		lock, err := c.Group("report").Lock(ctx, time.Minute)
		orDie(err)
		orDie(c.TakeFence(ctx, fence, lock))
		return lock
	}
	first := acquire()
	orDie(first.Unlock(ctx)) // or its process was paused for longer than the TTL
	fmt.Println(errors.Is(write(first, "late"), client.ErrLeaseLost))
	second := acquire()
	defer second.Unlock(ctx)
	fmt.Println(errors.Is(write(first, "later"), client.ErrFenced))
	fmt.Println(write(second, "new"))
	// Output:
	// true
	// true
	// <nil>
}

// This example pages through one consistent state, across requests that share only a cursor: a
// timestamp and the next key. The cursor is valid for the keyspace's retention period.
func Example_paging() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()
	for _, name := range []string{"a", "b", "c"} {
		_, err := c.Put(ctx, []byte("item/"+name), nil)
		orDie(err)
	}
	const size = 2
	page := func(at client.Timestamp, from []byte) (keys []string, next []byte) {
		rest := client.Range{Start: from, End: client.Prefix([]byte("item/")).End}
		for p, err := range c.Scan(ctx, rest, client.Limit(size+1), client.WithBound(client.At(at))) {
			if orDie(err); len(keys) == size {
				return keys, p.Key
			}
			keys = append(keys, string(p.Key))
		}
		return keys, nil
	}
	now, err := c.Snapshot(ctx)
	orDie(err)
	at := now.Timestamp()
	orDie(now.Close())
	for next := []byte("item/"); next != nil; {
		var keys []string
		keys, next = page(at, next)
		fmt.Println(keys)
		_, err := c.Delete(ctx, []byte("item/c")) // later pages do not see this deletion
		orDie(err)
	}
	// Output:
	// [item/a item/b]
	// [item/c]
}
