package transfer

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// batching is a store whose partitions are the last bytes of its keys. Its commits take a random time,
// and some lose their responses.
type batching struct {
	lossy  bool
	denied string                                     // a key that may not be written
	link   func(ctx context.Context, bytes int) error // if set, every commit must pass it

	mu       sync.Mutex
	random   *rand.Rand
	stored   map[string]string
	ttls     map[string]time.Duration
	rows     int // applied
	commits  int
	spanning int // commits with several partitions
	outcomes map[kv.TxID]client.Outcome
}

func newBatching(seed uint64) *batching {
	return &batching{random: rand.New(rand.NewPCG(seed, 0)), stored: map[string]string{}, ttls: map[string]time.Duration{}, outcomes: map[kv.TxID]client.Outcome{}}
}

func lastByte(key []byte) kv.PartitionID { return kv.PartitionID(key[len(key)-1]) }

func (b *batching) Partitioner(context.Context) func([]byte) kv.PartitionID { return lastByte }

func (b *batching) PutMany(ctx context.Context, rows []Row) error {
	if b.link != nil {
		if err := b.link(ctx, len(rows)*len(rows[0].Value)); err != nil {
			return err
		}
	}
	b.mu.Lock()
	takes := time.Duration(b.random.IntN(50)) * time.Millisecond
	b.mu.Unlock()
	time.Sleep(takes)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.commits++
	for _, r := range rows {
		if string(r.Key) == b.denied {
			return kv.Errorf(kv.Denied, "no grant")
		}
		if lastByte(r.Key) != lastByte(rows[0].Key) {
			b.spanning++
		}
	}
	id, lost := kv.TxID{1, byte(b.commits >> 16), byte(b.commits >> 8), byte(b.commits)}, b.lossy && b.random.IntN(3) == 0
	if b.outcomes[id] = client.Aborted; !lost || b.random.IntN(2) == 0 {
		b.outcomes[id], b.rows = client.Committed, b.rows+len(rows)
		for _, r := range rows {
			b.stored[string(r.Key)], b.ttls[string(r.Key)] = string(r.Value), r.TTL
		}
	}
	if lost {
		return lostResponse(id)
	}
	return nil
}

func (b *batching) Put(ctx context.Context, r Row) error {
	return b.PutMany(ctx, []Row{r})
}

func (b *batching) Outcome(_ context.Context, id kv.TxID) (client.Outcome, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.outcomes[id], nil
}

// TestBatchesKeepTheLastRow imports repeated keys in random order, while responses are lost. Every row
// must be applied once, and the last one of its key must stay.
func TestBatchesKeepTheLastRow(t *testing.T) {
	for seed, keys := range []int{5, 3000, 100_000} {
		synctest.Test(t, func(t *testing.T) {
			const rows = 20_000
			b, random, want := newBatching(uint64(seed)), rand.New(rand.NewPCG(uint64(seed), 1)), map[string]string{}
			b.lossy = true
			sum, err := Import(t.Context(), b, func(yield func(Item, error) bool) {
				for i := range rows {
					key, value := fmt.Sprint("k", random.IntN(keys)), fmt.Sprint(i)
					if want[key] = value; !yield(pairItem(nil, []byte(key), []byte(value), time.Time{}), nil) {
						return
					}
				}
			}, Options{Repeats: true, RetryFor: time.Hour})
			if err != nil || sum.Keys != rows || b.rows != rows || sum.Replaced.Rows != int64(rows-len(want)) || !maps.Equal(b.stored, want) {
				t.Fatalf("%d keys: %+v, %v; %d rows were applied, and %d keys are stored", len(want), sum, err, b.rows, len(b.stored))
			}
			if b.spanning > 0 || keys > rows && b.commits > rows/50 {
				t.Errorf("%d keys took %d commits, with %d rows of other partitions", len(want), b.commits, b.spanning)
			}
		})
	}
}

// TestBatchesWriteTheRowsBeforeAnError covers both a key that the store rejects and a bad line.
func TestBatchesWriteTheRowsBeforeAnError(t *testing.T) {
	badLine := func(yield func(Item, error) bool) {
		numbered(2345)(yield)
		yield(Item{}, kv.Errorf(kv.Invalid, "line 2346"))
	}
	for message, items := range map[string]iter.Seq2[Item, error]{"k2345: no grant": numbered(9000), "line 2346": badLine} {
		synctest.Test(t, func(t *testing.T) {
			b := newBatching(1)
			b.denied = "k2345"
			sum, err := Import(t.Context(), b, items, Options{})
			if err == nil || !strings.HasSuffix(err.Error(), message) || sum.Keys != int64(len(b.stored)) {
				t.Fatalf("%+v, %v with %d stored keys; want the error %q", sum, err, len(b.stored), message)
			}
			for item := range numbered(2345) {
				if b.stored[string(item.Key)] == "" {
					t.Fatalf("%s precedes the error %q, but is missing", item.Key, message)
				}
			}
		})
	}
}

// TestBatchesDoNotWaitForTheSource has a source that, like a pipe, stops after two rows.
func TestBatchesDoNotWaitForTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBatching(1)
		_, err := Import(t.Context(), b, func(yield func(Item, error) bool) {
			yield(pairItem(nil, []byte("a1"), nil, time.Now().Add(time.Hour)), nil)
			yield(pairItem(nil, []byte("b1"), nil, time.Time{}), nil)
			time.Sleep(2 * batchEvery)
			b.mu.Lock()
			defer b.mu.Unlock()
			if want := map[string]time.Duration{"a1": time.Hour - batchEvery, "b1": 0}; b.commits != 1 || !maps.Equal(b.ttls, want) {
				t.Errorf("%d commits have stored the TTLs %v, want one with %v", b.commits, b.ttls, want)
			}
		}, Options{})
		if err != nil {
			t.Error(err)
		}
	})
}

// TestCommitsFitASlowLink shares a link among the workers, and slows it down during the import. Full batches
// would then need minutes.
func TestCommitsFitASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows, valueBytes = 60_000, 1000
		b, slowFrom := newBatching(1), time.Now().Add(2*time.Second)
		var sharing, largest atomic.Int64
		b.link = func(ctx context.Context, bytes int) error {
			largest.Store(max(largest.Load(), int64(bytes)))
			sharing.Add(1)
			defer sharing.Add(-1)
			for left := int64(bytes); left > 0; time.Sleep(100 * time.Millisecond) {
				if ctx.Err() != nil {
					return kv.Errorf(kv.Timeout, "the link is slow")
				}
				if left -= 10_000 / sharing.Load(); time.Now().Before(slowFrom) {
					left = 0
				}
			}
			return nil
		}
		value := make([]byte, valueBytes)
		sum, err := Import(t.Context(), b, func(yield func(Item, error) bool) {
			for i := 0; i < rows && yield(pairItem(nil, fmt.Appendf(nil, "%dk", i), value, time.Time{}), nil); i++ {
				if i%1000 == 0 {
					time.Sleep(50 * time.Millisecond)
				}
			}
		}, Options{})
		if err != nil || b.rows != rows || sum.Retries == 0 || largest.Load() < batchBytes/2 || largest.Load() > batchBytes {
			t.Errorf("%+v, %v; %d rows were applied, with up to %d bytes in a commit", sum, err, b.rows, largest.Load())
		}
	})
}
