package view

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// allPages returns the rows and the total count of a follower's scan over testSpan.
func allPages(t *testing.T, r *mvcc.Reader, scan kv.Scan) (rows []string, count int64) {
	for scan.Span = testSpan; ; {
		page := followerScan(t, r, scan)
		for _, row := range page.Rows {
			rows = append(rows, fmt.Sprintf("%s=%s@%d", row.Key, row.Value, row.Version))
		}
		count += page.Count
		switch {
		case page.Resume == nil:
			return rows, count
		case scan.Reverse:
			scan.Span.End = page.Resume
		default:
			scan.Span.Start = page.Resume
		}
	}
}

// Every kind of scan returns the same result before and after committed locks are resolved.
func TestCommittedLocksScanLikeVersions(t *testing.T) {
	const earlier = committedAt - 10
	writes := []struct {
		key     string
		deletes bool
	}{{"b", false}, {"c", true}, {"e", false}, {"f", true}}
	replica := func(locked int) *mvcc.Reader {
		return replicaWith(t, func(b *mvcc.Batch) {
			for _, key := range []string{"b", "c", "d"} {
				must(t, b.Put(kv.Key(key), earlier, kv.TxID{}, []byte("old")))
			}
			for i, w := range writes {
				k := stagedLock(w.key, committedAt)
				if w.deletes {
					k.Write, k.Value = kv.WriteDelete, nil
				}
				switch {
				case locked>>i&1 == 1:
					must(t, b.PutLock(k))
				case w.deletes:
					must(t, b.Delete(k.Key, committedAt, kv.TxID{}))
				default:
					must(t, b.Put(k.Key, committedAt, kv.TxID{}, k.Value))
				}
			}
		})
	}
	for locked := range 1 << len(writes) {
		r := replica(locked)
		for _, c := range []struct {
			scan  kv.Scan
			rows  []string
			count int64
		}{
			{kv.Scan{}, []string{"b=v@50", "d=old@40", "e=v@50"}, 0},
			{kv.Scan{KeysOnly: true, Reverse: true}, []string{"e=@50", "d=@40", "b=@50"}, 0},
			{kv.Scan{CountOnly: true}, nil, 3},
			{kv.Scan{CountOnly: true, Reverse: true}, nil, 3},
			{kv.Scan{After: earlier}, []string{"b=v@50", "c=@0", "e=v@50", "f=@0"}, 0},
			{kv.Scan{After: earlier, Reverse: true}, []string{"f=@0", "e=v@50", "c=@0", "b=v@50"}, 0},
			{kv.Scan{After: committedAt}, nil, 0},
		} {
			for c.scan.Keys = range 3 {
				if rows, count := allPages(t, r, c.scan); !slices.Equal(rows, c.rows) || count != c.count {
					t.Errorf("locks %04b, %+v: got %q and count %d, want %q and %d", locked, c.scan, rows, count, c.rows, c.count)
				}
			}
		}
	}
}

// A duplicate response from one anchor does not stand in for the response of another.
func TestFollowerWaitsForEveryAnchor(t *testing.T) {
	r := replicaWith(t, func(b *mvcc.Batch) {
		must(t, b.PutLock(stagedLock("b", committedAt-1)))
		must(t, b.PutLock(stagedLock("c", committedAt)))
	})
	read := &kv.Read{Keys: []kv.Key{kv.Key("b"), kv.Key("c"), kv.Key("b"), kv.Key("c")}}
	task := FollowerTask(1, &kv.Request{Partition: testPartition, Read: read}, readAt, readAt, 1, 1)
	if questions, _ := task.Questions(task.Execute(r)); len(questions) != 2 {
		t.Fatalf("there are %d queries for 2 transactions", len(questions))
	}
	for range 2 {
		task.Answered(0, &kv.Response{}, nil)
		if _, ok := task.Again(); ok {
			t.Fatal("the read does not wait for the second anchor")
		}
	}
	task.Answered(1, &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: committedAt}, nil)
	again, ok := task.Again()
	if !ok {
		t.Fatal("the read still waits")
	}
	if res := again.Execute(r); res.Err != nil || !slices.Equal(res.Response.Found, []bool{false, true, false, true}) {
		t.Errorf("got %+v, %v; want only the committed key", res.Response, res.Err)
	}
}

// A read finds the committed locks of its keys in whatever order it lists them.
func TestUnsortedReadFindsCommittedLocks(t *testing.T) {
	r := replicaWith(t, func(b *mvcc.Batch) {
		for _, key := range []string{"b", "d", "f", "h"} {
			must(t, b.PutLock(stagedLock(key, committedAt)))
		}
	})
	read := &kv.Read{}
	for _, key := range "hbcfbd" {
		read.Keys = append(read.Keys, kv.Key{byte(key)})
	}
	task := FollowerTask(1, &kv.Request{Partition: testPartition, Read: read}, readAt, readAt, 1, 1)
	task.Questions(task.Execute(r))
	task.Answered(0, &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: committedAt}, nil)
	again, _ := task.Again()
	if res := again.Execute(r); res.Err != nil || !slices.Equal(res.Response.Found, []bool{true, true, false, true, true, true}) {
		t.Errorf("got %+v, %v; want all locked keys", res.Response, res.Err)
	}
}

// A replica that was removed must not pass for one without keys or commits.
func TestRemovedReplicaIsNotEmpty(t *testing.T) {
	r := replicaWith(t, func(*mvcc.Batch) {})
	for name, task := range map[string]*Task{
		"read":   {Read: &kv.Read{Keys: []kv.Key{kv.Key("b")}}},
		"scan":   {Scan: &kv.Scan{Span: testSpan}},
		"feed":   {Scan: &kv.Scan{Span: testSpan, Feed: &kv.Feed{After: 1}}},
		"lookup": {Lookup: &Lookup{Anchor: kv.Key("b"), ID: kv.TxID{1}, AsOf: 1}},
	} {
		task.Partition, task.At = testPartition+1, readAt
		if err := task.Execute(r).Err; err == nil || err.Kind != kv.Unavailable {
			t.Errorf("%s: got %v, want an Unavailable error", name, err)
		}
	}
}

// A feed cannot divide a transaction, so it refuses one whose previous values exceed a response.
func TestFeedLimitsPreviousValues(t *testing.T) {
	r := replicaWith(t, func(b *mvcc.Batch) {
		value := make([]byte, kv.ValueBytesMax)
		for i := range kv.CommitBytesMax/kv.ValueBytesMax + 1 {
			key := kv.Key{'k', byte(i)}
			must(t, b.Put(key, 1, kv.TxID{}, value))
			must(t, b.Delete(key, committedAt, kv.TxID{}))
		}
	})
	task := Task{Partition: testPartition, At: readAt, Scan: &kv.Scan{Span: testSpan, Feed: &kv.Feed{After: 1, Previous: true}}}
	if err := task.Execute(r).Err; err == nil || err.Kind != kv.Limit {
		t.Errorf("got %v, want a limit error", err)
	}
}
