package transactions

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var (
	massKeys = flag.Int("expiring", 1_000_000, "the number of keys that expire together in BenchmarkMassExpiry")
	massLoad = flag.Duration("load", 30*time.Second, "the time that BenchmarkMassExpiry has to write them")
)

// costedPut writes one key. special selects the option whose cost is measured.
type costedPut func(ctx context.Context, special bool) (client.Commit, error)

// BenchmarkLifetimes prints the figures of docs/benchmarks.md that compare puts with and without a TTL or an
// idempotency key.
func BenchmarkLifetimes(b *testing.B) {
	b.Run("TTL", func(b *testing.B) { comparePuts(b, putWithTTL) })
	b.Run("IdempotencyKey", func(b *testing.B) { comparePuts(b, putWithIdempotencyKey) })
}

func putWithTTL(b *testing.B, c *cluster.Cluster) costedPut {
	db, value := c.Client(b), make([]byte, 200)
	return func(ctx context.Context, special bool) (client.Commit, error) {
		if special {
			return db.Put(ctx, costKey(), value, client.WithTTL(time.Hour))
		}
		return db.Put(ctx, costKey(), value)
	}
}

func putWithIdempotencyKey(b *testing.B, c *cluster.Cluster) costedPut {
	anyNode, value := keysClients(b, c), make([]byte, 200)
	return func(ctx context.Context, special bool) (client.Commit, error) {
		q := &apipb.PutRequest{Key: costKey(), Value: value}
		if special {
			q.IdempotencyKey = new(rand.Text())
		}
		_, err := anyNode().Put(ctx, q)
		return client.Commit{}, err
	}
}

// comparePuts prints the servers' CPU time for a special put against a plain one.
func comparePuts(b *testing.B, connect func(*testing.B, *cluster.Cluster) costedPut) {
	clusters := [2]*cluster.Cluster{startWithDefaults(b), startWithDefaults(b)}
	puts := [2]costedPut{connect(b, clusters[0]), connect(b, clusters[1])}
	compareCPU(b, clusters, func(ctx context.Context, i int) error {
		_, err := puts[i](ctx, i == 1)
		return err
	})
}

func sessionKey(i int) []byte { return fmt.Appendf(nil, "session-%08d", i) }

// BenchmarkMassExpiry lets many keys expire together, and prints how long after its deadline a get or a
// scan that began then has returned a key.
func BenchmarkMassExpiry(b *testing.B) {
	db := startWithDefaults(b).Client(b)
	deadline := time.Now().Add(*massLoad)
	writeSessions(b, db, deadline)
	time.Sleep(time.Until(deadline))

	get := func(ctx context.Context, key []byte) ([]client.Pair, error) {
		p, err := db.Get(ctx, key, client.WithExpiry())
		if errors.Is(err, client.ErrNotFound) {
			return nil, nil
		}
		return []client.Pair{p}, err
	}
	scan := func(ctx context.Context, key []byte) (all []client.Pair, _ error) {
		for p, err := range db.Scan(ctx, client.Range{Start: key}, client.Limit(100), client.WithExpiry()) {
			if err != nil {
				return nil, err
			}
			all = append(all, p)
		}
		return all, nil
	}
	ctx, stop := context.WithCancel(b.Context())
	var readers sync.WaitGroup
	readers.Go(func() { probeSessions(ctx, "get", get) })
	readers.Go(func() { probeSessions(ctx, "scan", scan) })
	for left := int64(1); left > 0; time.Sleep(200 * time.Millisecond) {
		if n, err := db.Count(ctx, client.All()); err == nil {
			left = n
		}
	}
	fmt.Printf("%d keys were gone after %.1f s\n", *massKeys, time.Since(deadline).Seconds())
	time.Sleep(time.Second)
	stop()
	readers.Wait()
}

func writeSessions(b *testing.B, db *client.Client, deadline time.Time) {
	const writers, batch = 4, 1000
	value := make([]byte, 200)
	var group sync.WaitGroup
	for w := range writers {
		group.Go(func() {
			for first := w * batch; first < *massKeys; first += writers * batch {
				_, err := db.Update(b.Context(), func(_ context.Context, tx *client.Tx) error {
					ttl := client.WithTTL(time.Until(deadline))
					for i := first; i < min(first+batch, *massKeys); i++ {
						tx.Put(sessionKey(i), value, ttl)
					}
					return nil
				})
				if err != nil {
					b.Errorf("%v; raise -load if the time has run out", err)
					return
				}
			}
		})
	}
	if group.Wait(); b.Failed() {
		b.FailNow()
	}
}

// probeSessions reads at random keys until ctx is done.
func probeSessions(ctx context.Context, name string, read func(context.Context, []byte) ([]client.Pair, error)) {
	var late, slowest time.Duration
	calls, failures := 0, 0
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		began := time.Now()
		pairs, err := read(ctx, sessionKey(mathrand.IntN(*massKeys)))
		slowest = max(slowest, time.Since(began))
		calls++
		if err != nil && ctx.Err() == nil {
			failures++
		}
		for i := 0; err == nil && i < len(pairs); i++ {
			late = max(late, began.Sub(pairs[i].Expires))
		}
	}
	fmt.Printf("a %s returned a key up to %.2f s late; %d of %d failed, and the slowest took %.2f s\n",
		name, late.Seconds(), failures, calls, slowest.Seconds())
}
