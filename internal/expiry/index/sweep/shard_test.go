package sweep

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// memory is a cluster of one partition whose rows lie in memory, in order. All leases have ended.
type memory struct {
	rows       []kv.Row
	now        kv.Timestamp
	unreadable int
}

func (m *memory) Times() Times                          { return Times{Observed: m.now, Present: m.now} }
func (m *memory) Partition(kv.Key) kv.PartitionID       { return 7 }
func (m *memory) Keyspaces() ([]kv.Keyspace, *kv.Error) { return nil, nil }
func (m *memory) Leases() (kv.Keyspace, *kv.Error)      { return kv.Keyspace{ID: 3}, nil }
func (m *memory) Removed([]kv.Expiry, kv.Timestamp)     {}
func (m *memory) Unreadable([]byte, *kv.Error)          { m.unreadable++ }
func (m *memory) Revisioned(kv.Keyspace, *kv.RevisionedRequest) (*kv.RevisedAnswer, *kv.Error) {
	return &kv.RevisedAnswer{Leases: []kv.LeaseState{{}}}, nil
}

func (m *memory) EndIndex(kv.Keyspace) *kv.Error { return nil }

func (m *memory) ScanFinal(keys kv.Span, limit int) ([]kv.Row, *kv.Error) { return m.Scan(keys, limit) }

func (m *memory) Scan(keys kv.Span, limit int) (found []kv.Row, _ *kv.Error) {
	for _, r := range m.rows {
		if keys.Contains(r.Key) && len(found) < limit {
			found = append(found, r)
		}
	}
	return found, nil
}

func (m *memory) Commit(all [][]kv.Write, _ time.Duration) []*kv.Error {
	for _, writes := range all {
		for i, w := range writes {
			if slices.ContainsFunc(writes[:i], func(o kv.Write) bool { return bytes.Equal(o.Key, w.Key) }) {
				return []*kv.Error{kv.Errorf(kv.Invalid, "a key is written twice")}
			}
			m.rows = slices.DeleteFunc(m.rows, func(r kv.Row) bool { return bytes.Equal(r.Key, w.Key) })
			if w.Kind == kv.WritePut {
				m.put(w.Key, w.Value)
			}
		}
	}
	return make([]*kv.Error, len(all))
}

func (m *memory) put(key kv.Key, value []byte) {
	i, _ := slices.BinarySearchFunc(m.rows, key, func(r kv.Row, k kv.Key) int { return bytes.Compare(r.Key, k) })
	m.rows = slices.Insert(m.rows, i, kv.Row{Key: key, Value: value, Version: 5})
}

// TestUnreadableEntriesStopNobody: they stay, are told of once, and the others of their shard are dealt with.
func TestUnreadableEntriesStopNobody(t *testing.T) {
	index := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}
	m := &memory{now: kv.MakeTimestamp(10_000, 0)}
	for _, k := range [][]byte{kv.ExpiryDue(0, 1), kv.ExpiryLease(0, 1), kv.ExpiryLease(0, -1)} {
		m.put(index.FullKey(k), []byte("no entry"))
	}
	for i, e := range []kv.Expiry{{Due: 2, TTL: time.Millisecond}, {Lease: 1}, {Lease: 2}, {Lease: -1}} {
		e.ID, e.No, e.Key = kv.TxID{1}, uint32(i), kv.MakeKey(9, []byte{byte(i)})
		key, value := e.Encode()
		m.put(index.FullKey(key), value)
		m.put(e.Key, nil)
	}
	x := &Shard{}
	for range 2 {
		if err := x.Sweep(m, index, Ended{all: true}); err != nil {
			t.Fatal(err)
		}
	}
	if len(m.rows) != 3 || m.unreadable != 3 {
		t.Errorf("%d rows are left, and %d were called unreadable, want 3 of each: %v", len(m.rows), m.unreadable, m.rows)
	}
}

func TestEntriesForOnePlaceStopNobody(t *testing.T) {
	index := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}
	m := &memory{now: kv.MakeTimestamp(10_000, 0)}
	for _, due := range []kv.Timestamp{1, 2} {
		key, value := (&kv.Expiry{Due: due, TTL: time.Hour, Key: kv.MakeKey(9, []byte("k"))}).Encode()
		m.put(index.FullKey(key), value)
	}
	if err := new(Shard).Sweep(m, index, Ended{}); err != nil || len(m.rows) != 1 {
		t.Errorf("%v, and %d entries are left, want 1", err, len(m.rows))
	}
}

// The margin for clocks applies to TTLs only. Timestamps can be ahead of cluster time, too.
func TestKeysOfEndedLeaseAreRemovedHoweverNew(t *testing.T) {
	index := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}
	for _, written := range []int64{9_900, 10_750} {
		m := &memory{now: kv.MakeTimestamp(10_000, 0)}
		e := kv.Expiry{Lease: 1, Version: kv.MakeTimestamp(written, 0), Key: kv.MakeKey(9, []byte("k"))}
		key, value := e.Encode()
		m.put(index.FullKey(key), value)
		m.put(e.Key, nil)
		if err := new(Shard).Sweep(m, index, Ended{}); err != nil || len(m.rows) != 0 {
			t.Errorf("written at %d ms: %v, and %d rows are left", written, err, len(m.rows))
		}
	}
}

// ahead is a memory whose timestamps and estimate of the present are ahead of cluster time.
type ahead struct {
	*memory
	observed, present time.Duration
}

func (m *ahead) Times() Times {
	return Times{
		Observed: m.now + kv.MakeTimestamp(m.observed.Milliseconds(), 0),
		Present:  m.now + kv.MakeTimestamp(m.present.Milliseconds(), 0),
	}
}

// write stores a key and its index entry.
func (m *ahead) write(index kv.Keyspace, e kv.Expiry) {
	e.Key = kv.MakeKey(9, []byte("k"))
	key, value := e.Encode()
	m.put(index.FullKey(key), value)
	m.put(e.Key, nil)
}

func sweepOnce(t testing.TB, x *Shard, c Cluster, index kv.Keyspace) {
	t.Helper()
	if err := x.Sweep(c, index, Ended{}); err != nil {
		t.Fatal(err)
	}
}

func TestEntryWrittenBehindASweepIsFound(t *testing.T) { entryWrittenBehindASweepIsFound(t) }

func entryWrittenBehindASweepIsFound(t testing.TB) {
	index := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}
	m := &ahead{memory: &memory{now: kv.MakeTimestamp(10_000, 0)}, present: 20 * time.Second}
	x := &Shard{}
	sweepOnce(t, x, m, index)
	m.write(index, kv.Expiry{Due: kv.MakeTimestamp(11_000, 0), TTL: time.Second})
	m.now, m.present = kv.MakeTimestamp(12_000, 0), 0
	sweepOnce(t, x, m, index)
	if len(m.rows) != 0 {
		t.Errorf("%d rows are left", len(m.rows))
	}
}

func TestEntryMovedBehindASweepIsFound(t *testing.T) { entryMovedBehindASweepIsFound(t) }

func entryMovedBehindASweepIsFound(t testing.TB) {
	index := kv.Keyspace{ID: 2, Scheme: kv.SchemeRange}
	m := &ahead{&memory{now: kv.MakeTimestamp(10_000, 0)}, 20 * time.Second, 20 * time.Second}
	m.write(index, kv.Expiry{Due: kv.MakeTimestamp(1_000, 0), TTL: 12 * time.Second})
	x := &Shard{}
	sweepOnce(t, x, m, index)
	if len(m.rows) != 2 {
		t.Fatalf("%d rows are left before the key's time, want 2", len(m.rows))
	}
	m.now = kv.MakeTimestamp(14_000, 0)
	sweepOnce(t, x, m, index)
	if len(m.rows) != 0 {
		t.Errorf("%d rows are left", len(m.rows))
	}
}

func (m *memory) ClusterTime() (*kv.ClusterTime, *kv.Error) {
	return &kv.ClusterTime{Now: m.now}, nil
}

func (m *memory) Versions([]kv.Key) ([]kv.Timestamp, *kv.Error) {
	return nil, kv.Errorf(kv.Unavailable, "the versions cannot be read")
}
