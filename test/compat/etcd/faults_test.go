package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// fault takes the lead from a member, and brings the member back.
type fault struct {
	name string
	// away returns what brings the member back.
	away func(u *user, leader *store.Member) (back func())
}

var faults = []fault{
	{"killed", func(u *user, leader *store.Member) func() {
		leader.Kill()
		return func() { u.check(leader.Restart(u.ctx)) }
	}},
	{"paused", func(u *user, leader *store.Member) func() {
		u.check(leader.Pause())
		return func() { u.check(leader.Continue()) }
	}},
	{"moved", func(u *user, leader *store.Member) func() {
		u.check(u.insist(func() error { return u.moveLeader(leader) }))
		return func() {}
	}},
}

// moveLeader has a leader hand over to another member.
func (u *user) moveLeader(leader *store.Member) error {
	members, err := u.MemberList(u.ctx)
	if err != nil {
		return err
	}
	c, err := store.Open(leader.URL()) // only the leader takes it
	if err != nil {
		return err
	}
	defer c.Close()
	i := slices.IndexFunc(members.Members, func(m *etcdserverpb.Member) bool { return m.ClientURLs[0] != leader.URL() })
	_, err = c.MoveLeader(u.ctx, members.Members[i].ID)
	if errors.Is(err, rpctypes.ErrNotLeader) {
		return nil // it has moved
	}
	return err
}

// leader waits until a member leads.
func (u *user) leader() *store.Member {
	u.t.Helper()
	for {
		leader, err := shared.Leader(u.ctx)
		if err == nil {
			return leader
		}
		if !errors.Is(err, store.ErrNoLeader) || u.ctx.Err() != nil {
			u.t.Fatal(err)
		}
	}
}

// strike takes the leader away, waits until the others write without it, and brings it back.
func (u *user) strike(f fault) {
	u.t.Helper()
	leader := u.leader()
	back := f.away(u, leader)
	defer back()
	var others []string
	for _, m := range shared.Members {
		if m != leader {
			others = append(others, m.URL())
		}
	}
	rest, err := store.Open(others...)
	u.check(err)
	defer rest.Close()
	for u.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(u.ctx, writeMax)
		_, err := rest.Put(ctx, u.t.Name()+"/alone", f.name)
		cancel()
		if err == nil {
			return
		}
	}
	u.t.Fatal("the others do not go on without the leader")
}

// writeMax is how long a write may take before its writer gives it up: nobody knows then whether it was done.
const writeMax = 2 * time.Second

// told is what writers were told: at which revision their writes were done.
type told struct {
	sync.Mutex
	rows map[int64]string
}

// write puts growing numbers to a key until it is stopped, and reads each back. The client rotates
// among the members, so a read also reaches a leader that has been replaced.
func (w *told) write(u *user, key string, stopped <-chan struct{}) {
	for n := 1; ; n++ {
		select {
		case <-stopped:
			return
		default:
		}
		ctx, cancel := context.WithTimeout(u.ctx, writeMax)
		r, err := u.Put(ctx, key, fmt.Sprint(n))
		if err == nil {
			w.Lock()
			w.rows[r.Header.Revision] = fmt.Sprintf("%s=%d", key, n)
			w.Unlock()
			if got, err := u.Get(ctx, key); err == nil && (len(got.Kvs) != 1 || got.Kvs[0].ModRevision < r.Header.Revision) {
				u.t.Errorf("%s was written at revision %d, but a later read returns %v", key, r.Header.Revision, got.Kvs)
			}
		}
		cancel()
	}
}

// TestFaults: while leaders are lost, several clients write and one watches. Nothing that a writer was told is lost, nothing is done
// twice, and the watch tells of each revision, once and in order.
func TestFaults(t *testing.T) {
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			u := newUser(t)
			seen := u.watch("", clientv3.WithPrefix())
			w := &told{rows: map[int64]string{}}
			stopped := make(chan struct{})
			var writers sync.WaitGroup
			for i := range 4 {
				writers.Go(func() { w.write(u, fmt.Sprint("writer", i), stopped) })
			}
			u.strike(f)
			u.strike(f)
			close(stopped)
			writers.Wait()
			w.compare(u, seen, u.put("end", "").Header.Revision)
		})
	}
}

// compare reads the watch up to the last revision, and holds it against what the writers were told.
func (w *told) compare(u *user, seen clientv3.WatchChan, last int64) {
	u.t.Helper()
	next, once := u.began+1, map[string]bool{}
	for next <= last {
		r := u.response(seen)
		u.check(r.Err())
		for _, e := range r.Events {
			row := fmt.Sprintf("%s=%s", e.Kv.Key, e.Kv.Value)
			if e.Kv.ModRevision != next {
				u.t.Fatalf("the watch told of revision %d; the next one was %d", e.Kv.ModRevision, next)
			}
			if want := w.rows[next]; want != "" && want != row {
				u.t.Errorf("at revision %d %s was written; its writer was told that it was %s", next, row, want)
			}
			if once[row] && string(e.Kv.Key) != "alone" {
				u.t.Errorf("%s was written twice", row)
			}
			once[row] = true
			delete(w.rows, next)
			next++
		}
	}
	if len(w.rows) > 0 {
		u.t.Errorf("%d writes were answered, and are lost: %v", len(w.rows), w.rows)
	}
	if len(once) < 10 {
		u.t.Errorf("only %d writes were done: the test shows nothing", len(once))
	}
}

// insist does something again until it works: the client does not, where it cannot know whether the first attempt was done. Here each may be
// done twice.
func (u *user) insist(do func() error) error {
	err := do()
	for err != nil && u.ctx.Err() == nil {
		err = do()
	}
	return err
}

// TestFaultsSession: a session outlives the leader, and with it the lock that it has. Whoever waits for that gets it afterwards.
func TestFaultsSession(t *testing.T) {
	for _, f := range faults {
		t.Run(f.name, func(t *testing.T) {
			u := newUser(t)
			owner, other := u.session(10), u.session(10)
			first, second := concurrency.NewMutex(owner, "lock"), concurrency.NewMutex(other, "lock")
			u.check(first.Lock(u.ctx))
			got := make(chan error, 1)
			go func() { got <- u.insist(func() error { return second.Lock(u.ctx) }) }()
			u.strike(f)
			select {
			case err := <-got:
				t.Fatalf("two have the lock (%v)", err)
			case <-owner.Done():
				t.Fatal("the session ended with the leader")
			default:
			}
			u.check(u.insist(func() error {
				r, err := u.Txn(u.ctx).If(first.IsOwner()).Then(clientv3.OpPut("owned", "1")).Commit()
				if err == nil && !r.Succeeded {
					t.Error("the owner has lost its lock")
				}
				return err
			}))
			u.check(u.insist(func() error { return first.Unlock(u.ctx) }))
			u.check(<-got)
		})
	}
}
