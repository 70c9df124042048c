package etcd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// session keeps a lease alive until the test ends or closes it.
func (u *user) session(seconds int) *concurrency.Session {
	u.t.Helper()
	s, err := concurrency.NewSession(u.Client, concurrency.WithTTL(seconds), concurrency.WithContext(u.ctx))
	u.check(err)
	u.revokeAtEnd(s.Lease())
	u.t.Cleanup(func() { _ = s.Close() }) // it may be gone with the test's context
	return s
}

// TestMutex: one of many has a lock at a time. What they do under it would show it otherwise.
func TestMutex(t *testing.T) {
	u := newUser(t)
	const workers, rounds = 5, 10
	u.put("count", "0")
	var all sync.WaitGroup
	for range workers {
		m := concurrency.NewMutex(u.session(60), "lock")
		all.Go(func() {
			for range rounds {
				if err := increment(u, m); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if got := string(u.get("count").Kvs[0].Value); got != strconv.Itoa(workers*rounds) {
		t.Errorf("counted to %s; want %d", got, workers*rounds)
	}
}

// increment reads a counter and writes it back, which is safe only under the lock.
func increment(u *user, m *concurrency.Mutex) error {
	if err := m.Lock(u.ctx); err != nil {
		return err
	}
	r, err := u.Get(u.ctx, "count")
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(string(r.Kvs[0].Value))
	if err != nil {
		return err
	}
	// The owner's key tells a store from which this one's lock has gone to another.
	done, err := u.Txn(u.ctx).If(m.IsOwner()).Then(clientv3.OpPut("count", strconv.Itoa(n+1))).Commit()
	if err != nil {
		return err
	}
	if !done.Succeeded {
		return errors.New("the lock was lost")
	}
	return m.Unlock(u.ctx)
}

// TestMutexTry: who does not want to wait is told so, and a lock is free when its owner's session has ended.
func TestMutexTry(t *testing.T) {
	u := newUser(t)
	owner := u.session(60)
	first, second := concurrency.NewMutex(owner, "lock"), concurrency.NewMutex(u.session(60), "lock")
	u.check(first.TryLock(u.ctx))
	u.fails(concurrency.ErrLocked, second.TryLock(u.ctx))
	u.check(owner.Close())
	u.check(second.Lock(u.ctx))
	u.fails(concurrency.ErrLockReleased, concurrency.NewMutex(owner, "lock").Unlock(u.ctx))
}

// TestElection: one leads, all see who, and the next follows when it resigns or its session ends.
func TestElection(t *testing.T) {
	u := newUser(t)
	_, err := concurrency.NewElection(u.session(60), "office").Leader(u.ctx)
	u.fails(concurrency.ErrElectionNoLeader, err)

	ctx, cancel := context.WithCancel(u.ctx)
	defer cancel()
	seen := concurrency.NewElection(u.session(60), "office").Observe(ctx)
	var sessions [3]*concurrency.Session
	var elections [3]*concurrency.Election
	for i := range elections {
		sessions[i] = u.session(60)
		elections[i] = concurrency.NewElection(sessions[i], "office")
	}
	leads := func(want string) {
		t.Helper()
		if r := <-seen; len(r.Kvs) != 1 || string(r.Kvs[0].Value) != want {
			t.Errorf("observed %v; want %s", r.Kvs, want)
		}
		r, err := elections[2].Leader(u.ctx)
		u.check(err)
		if string(r.Kvs[0].Value) != want {
			t.Errorf("%s leads; want %s", r.Kvs[0].Value, want)
		}
	}
	for i, e := range elections {
		u.check(e.Campaign(u.ctx, fmt.Sprint("candidate", i)))
		leads(fmt.Sprint("candidate", i))
		if i == 0 {
			u.check(e.Proclaim(u.ctx, "renamed"))
			leads("renamed")
			u.check(e.Resign(u.ctx))
		} else {
			u.check(sessions[i].Close())
		}
	}
}

// TestSTM: functions that read and write run as if alone, whatever others do meanwhile.
func TestSTM(t *testing.T) {
	u := newUser(t)
	const accounts, workers, transfers = 4, 4, 15
	for i := range accounts {
		u.put(fmt.Sprint("account", i), "100")
	}
	move := func(from, to string) func(concurrency.STM) error {
		return func(s concurrency.STM) error {
			a, err := strconv.Atoi(s.Get(from))
			if err != nil {
				return err
			}
			b, err := strconv.Atoi(s.Get(to))
			if err != nil {
				return err
			}
			s.Put(from, strconv.Itoa(a-1))
			s.Put(to, strconv.Itoa(b+1))
			return nil
		}
	}
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for i := range transfers {
				from, to := (w+i)%accounts, (w+i+1+i%(accounts-1))%accounts
				var err error = rpctypes.ErrFutureRev // its second read goes to any member, which may be behind; nothing is written then
				for errors.Is(err, rpctypes.ErrFutureRev) {
					_, err = concurrency.NewSTM(u.Client, move(fmt.Sprint("account", from), fmt.Sprint("account", to)), concurrency.WithAbortContext(u.ctx))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	sum := 0
	r := u.get("account", clientv3.WithPrefix())
	for _, kv := range r.Kvs {
		n, err := strconv.Atoi(string(kv.Value))
		u.check(err)
		sum += n
	}
	if sum != accounts*100 {
		t.Errorf("all accounts have %d; want %d", sum, accounts*100)
	}
	u.at(accounts+workers*transfers, r.Header.Revision) // an attempt that failed has changed nothing
}
