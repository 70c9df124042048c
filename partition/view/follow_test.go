package view

import (
	"fmt"
	"slices"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

const (
	testPartition = 2
	committedAt   = 50
	readAt        = 100
)

var testSpan = kv.Span{Start: kv.Key("a"), End: kv.Key("z")}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replicaWith returns a view of a replica that holds the writes of fill.
func replicaWith(t testing.TB, fill func(*mvcc.Batch)) *mvcc.Reader {
	e, err := mvcc.Open(mvcc.Options{Dir: "state", FS: mvcc.NewMemFS(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20, Deterministic: true})
	must(t, err)
	t.Cleanup(func() { must(t, e.Close()) })
	b := e.NewBatch()
	must(t, b.SetReplicaState(testPartition, &mvcc.ReplicaState{Replica: 1, Applied: 1, AppliedTerm: 1, Descriptor: kv.Descriptor{
		Partition: testPartition, Keyspace: 1, Span: testSpan, Generation: 1,
		Replicas: []kv.Replica{{ID: 1, Node: 1, Role: kv.RoleVoter}}, NextReplica: 2,
	}}))
	fill(b)
	must(t, b.Commit())
	r, err := e.NewReader()
	must(t, err)
	t.Cleanup(r.Close)
	return r
}

func stagedLock(key string, at kv.Timestamp) *mvcc.Lock {
	return &mvcc.Lock{
		Key: kv.Key(key), Strength: mvcc.Exclusive, Write: kv.WritePut, Value: []byte("v"), Staged: at,
		Attempt: kv.Attempt{ID: kv.TxID{byte(at)}, Term: 1, AsOf: 1, Partition: testPartition + 1, Anchor: kv.Key("0")},
	}
}

// followerScan reads one page, while every anchor reports a commit at committedAt. It returns nil
// if the scan is passed to the leader.
func followerScan(t testing.TB, r *mvcc.Reader, scan kv.Scan) *kv.Response {
	task := FollowerTask(1, &kv.Request{Partition: testPartition, Scan: &scan}, readAt, readAt, 1, 1)
	res := task.Execute(r)
	if task.Unanswered(res) {
		questions, ok := task.Questions(res)
		if !ok {
			return nil
		}
		for i := range questions {
			task.Answered(i, &kv.Response{Outcome: kv.OutcomeCommitted, Timestamp: committedAt}, nil)
		}
		task, _ = task.Again()
		res = task.Execute(r)
	}
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	return res.Response
}

// A later transaction's locks, which a follower ignores, must not hide those of a committed one.
func TestIgnoredLocksHideNoCommit(t *testing.T) { ignoredLocksHideNoCommit(t) }

func ignoredLocksHideNoCommit(t testing.TB) {
	for _, committed := range [][]string{{"y"}, {"b", "y"}} {
		for ignored := FollowLocksMax - 2; ignored <= FollowLocksMax+2; ignored++ {
			r := replicaWith(t, func(b *mvcc.Batch) {
				for i := range ignored {
					must(t, b.PutLock(stagedLock(fmt.Sprint("k", i), readAt+1)))
				}
				for _, key := range committed {
					must(t, b.PutLock(stagedLock(key, committedAt)))
				}
			})
			switch page := followerScan(t, r, kv.Scan{Span: testSpan}); {
			case page == nil && ignored+len(committed) <= FollowLocksMax:
				t.Errorf("beside %d ignored locks, the scan went to the leader", ignored)
			case page != nil && len(page.Rows) != len(committed):
				t.Errorf("beside %d ignored locks, the scan has %d of the keys %q", ignored, len(page.Rows), committed)
			}
		}
	}
}

// A page keeps its limit wherever committed locks lie between the versions.
func TestPagesOfLocksAndVersions(t *testing.T) {
	keys := []string{"b", "c", "d", "e", "f"}
	for locked := range 1 << len(keys) {
		r := replicaWith(t, func(b *mvcc.Batch) {
			for i, key := range keys {
				if locked>>i&1 == 1 {
					must(t, b.PutLock(stagedLock(key, committedAt)))
				} else {
					must(t, b.Put(kv.Key(key), committedAt, kv.TxID{}, []byte("v")))
				}
			}
		})
		for _, scan := range []kv.Scan{{Keys: 1}, {Keys: 2}, {Bytes: 2}, {Keys: 1, Reverse: true}, {Keys: 2, Reverse: true}} {
			var got []string
			scan.Span = testSpan
			for more := true; more; {
				page := followerScan(t, r, scan)
				if most := max(scan.Keys, 1); len(page.Rows) > most {
					t.Fatalf("locks %05b: a page has %d rows, want at most %d", locked, len(page.Rows), most)
				}
				for _, row := range page.Rows {
					got = append(got, string(row.Key))
				}
				more = page.Resume != nil
				if scan.Reverse {
					scan.Span.End = page.Resume
				} else {
					scan.Span.Start = page.Resume
				}
			}
			if scan.Reverse {
				slices.Reverse(got)
			}
			if !slices.Equal(got, keys) {
				t.Errorf("locks %05b: the pages have %q, want %q", locked, got, keys)
			}
		}
	}
}
