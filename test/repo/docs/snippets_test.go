package docs

// This file holds the Go code of the guides. TestGuidesShowTestedCode keeps the two equal.

import (
	"context"
	"errors"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/tuple"
)

var (
	users  = tuple.Sub("user")    // ("user", name) = city
	byCity = tuple.Sub("by-city") // ("by-city", city, name) = nothing
)

func setCity(ctx context.Context, c *client.Client, name, city string) error {
	_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		key := users.Pack(tuple.Tuple{name})
		old, err := tx.Get(ctx, key)
		if err == nil {
			tx.Delete(byCity.Pack(tuple.Tuple{string(old.Value), name}))
		} else if !errors.Is(err, client.ErrNotFound) {
			return err
		}
		tx.Put(key, []byte(city))
		tx.Put(byCity.Pack(tuple.Tuple{city, name}), nil)
		return nil
	})
	return err
}

func usersIn(ctx context.Context, c *client.Client, city string) ([]string, error) {
	var names []string
	for p, err := range c.Scan(ctx, byCity.Sub(city).Range()) {
		if err != nil {
			return nil, err
		}
		entry, err := byCity.Unpack(p.Key) // (city, name)
		if err != nil {
			return nil, err
		}
		names = append(names, entry[1].(string))
	}
	return names, nil
}

func countOrders(ctx context.Context, c *client.Client) error {
	saved, err := c.Get(ctx, []byte("stats/token"))
	start := client.ResumeFrom(saved.Value)
	if errors.Is(err, client.ErrNotFound) {
		start = client.WithInitialScan() // the first run also counts the existing orders
	} else if err != nil {
		return err
	}
	token, orders := saved.Value, int64(0)
	for e, err := range c.Watch(ctx, client.Prefix([]byte("order/")), start) {
		if err != nil {
			return err
		}
		if e.Kind == client.Put {
			orders++
		}
		if e.More {
			continue // the batch has more events
		}
		if err := saveCount(ctx, c, orders, token, e.Resume); err != nil {
			return err
		}
		token, orders = e.Resume, 0
	}
	return nil
}

func saveCount(ctx context.Context, c *client.Client, orders int64, from, to []byte) error {
	unmoved := client.ValueIs(from)
	if from == nil {
		unmoved = client.Absent()
	}
	_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte("stats/token"), to, client.If(unmoved)) // ErrCAS if another run has moved it
		tx.Add([]byte("stats/orders"), orders)
		return nil
	})
	return err
}

func announce(ctx context.Context, c *client.Client, name, address string) (*client.Lease, error) {
	lease, err := c.GrantLease(ctx, 10*time.Second) // the client renews it in the background
	if err != nil {
		return nil, err
	}
	if _, err := c.Put(ctx, []byte("worker/"+name), []byte(address), client.WithLease(lease)); err != nil {
		return nil, errors.Join(err, lease.Revoke(ctx))
	}
	return lease, nil
}

func publishReport(ctx context.Context, c *client.Client, build func(context.Context) []byte) error {
	lock, err := c.Group("report").Lock(ctx, 10*time.Second) // waits for its turn
	if err != nil {
		return err
	}
	defer lock.Unlock(ctx)

	fence := []byte("report-fence")
	if err := c.TakeFence(ctx, fence, lock); err != nil { // shuts out all earlier owners
		return err
	}
	report := build(lock.Context()) // that context ends when the lock is lost
	_, err = c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		tx.Put([]byte("report"), report)
		return tx.FenceOwner(ctx, fence, lock)
	})
	return err
}

func rename(ctx context.Context, c *client.Client, from, to []byte) error {
	_, err := c.Update(ctx, func(ctx context.Context, tx *client.Tx) error {
		old, err := tx.Get(ctx, from)
		tx.Delete(from)
		tx.Put(to, old.Value)
		return err // after an error, nothing is written
	})
	return err
}

func transact(ctx context.Context, c *client.Client, work func(*client.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute) // the longest outage to wait for
	defer cancel()
	tx, err := c.Begin(ctx, client.WithProtection(5*time.Second))
	for err == nil {
		if err = work(tx); err == nil {
			_, err = tx.Commit(ctx)
		}
		if !errors.Is(err, client.ErrConflict) {
			_ = tx.Rollback(ctx) // has no effect after a commit
			return err
		}
		tx, err = tx.Again(ctx)
	}
	return err
}
