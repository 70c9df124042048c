package sweep

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// versioned is a memory that reads versions, and counts its work. Only keyspace 1 exists.
type versioned struct {
	memory
	read, failed int
}

func (v *versioned) Versions(keys []kv.Key) ([]kv.Timestamp, *kv.Error) {
	all := make([]kv.Timestamp, len(keys))
	for i, k := range keys {
		if v.read++; k.Keyspace() != 1 {
			return nil, kv.Errorf(kv.NotFound, "the keyspace was dropped")
		}
		if rows, _ := v.Scan(kv.Span{Start: k, End: k.Next()}, 1); len(rows) > 0 {
			all[i] = rows[0].Version
		}
	}
	return all, nil
}

func (v *versioned) Keyspaces() ([]kv.Keyspace, *kv.Error) { return []kv.Keyspace{{ID: 1}}, nil }

func (v *versioned) Commit(all [][]kv.Write, within time.Duration) []*kv.Error {
	for _, w := range all[0] {
		if rows, _ := v.Scan(kv.Span{Start: w.Key, End: w.Key.Next()}, 1); w.Expect.Kind == kv.ExpectVersion && (len(rows) == 0 || rows[0].Version != w.Expect.Version) {
			v.failed++
			return []*kv.Error{kv.Errorf(kv.Expectation, "the key has changed")}
		}
	}
	return v.memory.Commit(all, within)
}

var prunedIndex = kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}

// fill writes n entries like e. Every tenth is valid, and the others are void in three ways.
func (v *versioned) fill(n int, like kv.Expiry, dropped bool) {
	for i := range n {
		e := like
		e.No, e.Key = uint32(i), kv.MakeKey(1, fmt.Append(nil, like.Lease, i))
		switch {
		case i%10 == 0:
			v.put(e.Key, nil)
		case i%10 == 1:
			v.put(e.Key, nil)
			e.Version = 77
		case i%10 == 2 && dropped:
			e.Key = kv.MakeKey(9, nil)
		}
		key, value := e.Encode()
		v.put(prunedIndex.FullKey(key), value)
	}
}

// TestVoidEntriesArePruned shows rule T12.
func TestVoidEntriesArePruned(t *testing.T) { voidEntriesArePruned(t) }

func voidEntriesArePruned(t testing.TB) {
	v := &versioned{memory: memory{now: kv.MakeTimestamp(100_000, 0)}}
	v.fill(1000, kv.Expiry{Due: 100 * v.now, TTL: time.Hour}, true)
	v.fill(1000, kv.Expiry{Lease: 5}, true)
	var p Pruner
	if err := p.Prune(v, prunedIndex, 0, 0); err != nil || len(v.rows) != 400+200 {
		t.Fatalf("%d rows are left, want 400 keys and 200 entries: %v", len(v.rows), err)
	}
	for _, added := range []int{0, 100} {
		v.read = 0
		if err := p.Prune(v, prunedIndex, 0, added); err != nil || v.read != added || len(v.rows) != 600 {
			t.Errorf("%d new entries cost %d reads, and leave %d rows: %v", added, v.read, len(v.rows), err)
		}
	}
}

func TestRewrittenKeysCostOneFailedCommit(t *testing.T) {
	v := &versioned{memory: memory{now: kv.MakeTimestamp(100_000, 0)}}
	v.fill(500, kv.Expiry{Due: 2, TTL: time.Millisecond}, false)
	if err := new(Shard).Sweep(v, prunedIndex, Ended{}); err != nil || len(v.rows) != 50 || v.failed != 1 {
		t.Errorf("%d commits failed, and %d rows are left of 50 rewritten keys: %v", v.failed, len(v.rows), err)
	}
}
