package outage

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestWatchesPassLargeDelete deletes more in one revision than a message between nodes can carry.
// One watcher reads that revision from a new leader, which has none of it in memory.
func TestWatchesPassLargeDelete(t *testing.T) {
	const keys, valueBytes = 8000, 10_000
	s := startStore(t, 3)
	leader, others := s.roles()
	c, value := s.dial(others[0]), strings.Repeat("v", valueBytes)
	for i := 0; i < keys; {
		var puts []clientv3.Op
		for ; len(puts) < 100; i++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("bulk/%05d", i), value))
		}
		s.ok(c.Txn(s.ctx).Then(puts...).Commit())
	}
	watch := func(prefix string, opts ...clientv3.OpOption) clientv3.WatchChan {
		w := c.Watch(s.ctx, prefix, append(opts, clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
		<-w
		return w
	}
	expect := func(name string, w clientv3.WatchChan, previousBytes int) {
		t.Helper()
		r := <-w
		if len(r.Events) != keys {
			t.Fatalf("%s: %d events, %v", name, len(r.Events), r.Err())
		}
		for i, e := range r.Events {
			if string(e.Kv.Key) != fmt.Sprintf("bulk/%05d", i) || len(e.PrevKv.GetValue()) != previousBytes {
				t.Fatalf("%s: event %d is of %s, with %d previous bytes", name, i, e.Kv.Key, len(e.PrevKv.GetValue()))
			}
		}
	}
	other, plain, previous := watch("other"), watch("bulk/"), watch("bulk/", clientv3.WithPrevKV())
	deleted, err := c.Delete(s.ctx, "bulk/", clientv3.WithPrefix())
	s.ok(deleted, err)
	s.ok(c.Put(s.ctx, "other", "1"))
	if r := <-other; len(r.Events) != 1 {
		t.Fatalf("the watcher of another key: %v, %v", r.Events, r.Err())
	}
	expect("without previous values", plain, 0)
	expect("with previous values", previous, valueBytes)

	leader.Kill(t)
	expect("in fragments", watch("bulk/", clientv3.WithPrevKV(), clientv3.WithFragment(), clientv3.WithRev(deleted.Header.Revision)), valueBytes)
}
