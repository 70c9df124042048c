package api

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvd-db/kvd/kv"
)

// restoredStore is empty until done is closed. Then it has skipped the revisions from 2 to 99, and
// has a change at revision 101.
func restoredStore(done <-chan struct{}) storeFunc {
	return func(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
		a := &kv.RevisedAnswer{Revision: 1, State: &kv.KeyspaceState{Leader: 1}}
		c := q.Changes
		if c != nil && c.Wait > 0 {
			next := done
			if c.After > 100 {
				next = nil
			}
			select {
			case <-next:
			case <-ctx.Done():
				return nil, kv.Errorf(kv.Canceled, "nobody waits")
			}
		}
		select {
		case <-done:
			a.Revision = 101
		default:
		}
		switch {
		case c == nil || a.Revision == 1:
		case c.After > 1 && c.After < 99:
			return nil, &kv.Error{Kind: kv.TooOld, Oldest: 100}
		case c.After < 101:
			a.Changes = []kv.Change{{KeyValue: kv.KeyValue{Key: newSpace(9).full([]byte("k")), ModRevision: 101}}}
		}
		return &kv.Response{Term: 1, Revisioned: a}, nil
	}
}

// watchAcrossRestore returns the response to a watcher that waits for a revision while a restore
// happens.
func watchAcrossRestore(t *testing.T, from int64) *pb.WatchResponse {
	done := make(chan struct{})
	_, conn := serve(t, restoredStore(done))
	l := listen(t, conn)
	l.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: from})
	close(done)
	return l.next()
}

func expectCompacted(t testing.TB, a *pb.WatchResponse) {
	if !a.Canceled || a.CompactRevision != 100 {
		t.Errorf("a watcher in the gap gets %q", said(a))
	}
}

func TestWatchersThatWaitDuringRestore(t *testing.T) {
	expectCompacted(t, watchAcrossRestore(t, 50))
	for _, from := range []int64{2, 100, 101} {
		if got := said(watchAcrossRestore(t, from)); got != "0@101 k=@101" {
			t.Errorf("a watcher from %d gets %q", from, got)
		}
	}
}
