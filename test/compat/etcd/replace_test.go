package etcd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// startEtcd starts three members of real etcd.
func startEtcd(t *testing.T) *store.Store {
	t.Helper()
	if testing.Short() || shared.Kind != store.KVD {
		t.Skip("it replaces real etcd with kvd")
	}
	s, err := store.Start(t.Context(), store.Options{Kind: store.Etcd, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	return s
}

func logIn(t *testing.T, s *store.Store, user string) *clientv3.Client {
	t.Helper()
	config := clientv3.Config{Endpoints: s.Endpoints(), DialTimeout: patience, Logger: zap.NewNop()}
	if user != "" {
		config.Username, config.Password = user, "secret"
	}
	c, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func terminate(t *testing.T, s *store.Store) {
	t.Helper()
	for _, m := range s.Members {
		if err := m.Terminate(); err != nil {
			t.Fatal(err)
		}
	}
}

// etcdFiles returns a digest of the files that etcd has written, given the name of its database.
func etcdFiles(t *testing.T, s *store.Store, database string) string {
	t.Helper()
	sum := sha256.New()
	for _, m := range s.Members {
		dir := os.DirFS(m.Dir())
		err := fs.WalkDir(dir, "member", func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() || e.Name() == "db" && database != "db" {
				return err
			}
			b, err := fs.ReadFile(dir, path)
			fmt.Fprintf(sum, "%s %x\n", strings.Replace(path, database, "db", 1), sha256.Sum256(b))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return string(sum.Sum(nil))
}

// watcher reads the prefix app/ all the time, and expects one event in every revision.
type watcher struct {
	replaced atomic.Bool // etcd has stopped, so the watch must not end any more
	events   chan *clientv3.Event
	err      error // why events was closed
	next     int64
	seen     map[int64]string
}

func startWatcher(ctx context.Context, c *clientv3.Client, from int64) *watcher {
	w := &watcher{events: make(chan *clientv3.Event, 1<<20), next: from, seen: map[int64]string{}}
	go func() {
		defer close(w.events)
		// etcd cancels a watch if the member does not know a new token yet.
		for ctx.Err() == nil && !w.replaced.Load() {
			for a := range c.Watch(ctx, "app/", clientv3.WithPrefix(), clientv3.WithRev(from)) {
				for _, e := range a.Events {
					w.events <- e
					from = e.Kv.ModRevision + 1
				}
				w.err = a.Err()
			}
		}
	}()
	return w
}

// await records the events up to a revision.
func (w *watcher) await(revision int64) error {
	for ; w.next <= revision; w.next++ {
		e, ok := <-w.events
		if !ok {
			return fmt.Errorf("the watch ended before revision %d: %v", w.next, w.err)
		}
		if e.Kv.ModRevision != w.next {
			return fmt.Errorf("got revision %d, want %d", e.Kv.ModRevision, w.next)
		}
		w.seen[w.next] = string(e.Kv.Key)
	}
	return nil
}

// TestReplaceInPlace swaps the binaries of three members while a client with a password writes,
// watches and keeps a lease alive.
func TestReplaceInPlace(t *testing.T) {
	s := startEtcd(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	anonymous := logIn(t, s, "")
	check(anonymous.RoleAdd(ctx, "app"))
	check(anonymous.RoleGrantPermission(ctx, "app", "app/", "app0", clientv3.PermissionType(clientv3.PermReadWrite)))
	for _, name := range []string{"root", "app"} {
		check(anonymous.UserAdd(ctx, name, "secret"))
		check(anonymous.UserGrantRole(ctx, name, name))
	}
	check(anonymous.AuthEnable(ctx))
	app := logIn(t, s, "app")
	lease, err := app.Grant(ctx, 120)
	check(nil, err)
	first, err := app.Put(ctx, "app/leased", "v", clientv3.WithLease(lease.ID))
	check(nil, err)
	w := startWatcher(ctx, app, first.Header.Revision)

	var writer sync.WaitGroup
	acknowledged := map[int64]string{}
	writing, stopWriting := context.WithCancel(ctx)
	defer stopWriting()
	writer.Go(func() {
		for i := 0; writing.Err() == nil; i++ {
			key := fmt.Sprint("app/", i)
			if a, err := app.Put(writing, key, "v"); err == nil {
				acknowledged[a.Header.Revision] = key
			}
		}
	})
	watchUntil := func(revision int64) {
		t.Helper()
		check(nil, w.await(revision))
	}
	watchUntil(first.Header.Revision + 100)
	terminate(t, s)
	before := etcdFiles(t, s, "db")
	w.replaced.Store(true)
	check(nil, s.Replace(ctx, store.KVD))
	now, err := app.Get(ctx, "app/leased")
	check(nil, err)
	watchUntil(now.Header.Revision + 100)
	stopWriting()
	writer.Wait()

	check(app.KeepAliveOnce(ctx, lease.ID))
	last, err := app.Revoke(ctx, lease.ID)
	check(nil, err)
	watchUntil(last.Header.Revision)
	if got := w.seen[last.Header.Revision]; got != "app/leased" {
		t.Errorf("revoking the lease changed %q", got)
	}
	for revision, key := range acknowledged {
		if w.seen[revision] != key {
			t.Errorf("%s was written at revision %d, but the watcher saw %q", key, revision, w.seen[revision])
		}
	}
	if _, err := app.Get(ctx, "other"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("a read outside the role's range: %v", err)
	}
	if _, err := anonymous.Get(ctx, "app/leased"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("a read without a password: %v", err)
	}

	terminate(t, s)
	check(nil, s.Replace(ctx, store.KVD))
	if a, err := app.Get(ctx, "app/leased"); err != nil || a.Count != 0 || a.Header.Revision < last.Header.Revision {
		t.Errorf("after a restart: %v, %v", a, err)
	}
	terminate(t, s)
	if etcdFiles(t, s, "db.before-kvd") != before {
		t.Error("etcd's files have changed")
	}

	if s.Replace(ctx, store.Etcd) == nil {
		t.Fatal("etcd serves its outdated files")
	}
	s.Stop()

	// Once etcd has run on its old files again, neither store is known to be the current one.
	for _, m := range s.Members {
		check(nil, os.Remove(m.Dir()+"/proxy"))
		check(nil, os.Rename(m.Dir()+"/member/snap/db.before-kvd", m.Dir()+"/member/snap/db"))
	}
	check(nil, s.Replace(ctx, store.Etcd))
	terminate(t, s)
	if err := s.Replace(ctx, store.KVD); err == nil || !strings.Contains(err.Error(), "etcd has run since") {
		t.Errorf("kvd after etcd had run again: %v", err)
	}
}

// TestReplaceAfterACrash kills etcd right after a write. kvd must refuse or have that write, and
// must have it once the operator has followed the refusal's advice.
func TestReplaceAfterACrash(t *testing.T) {
	s := startEtcd(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := logIn(t, s, "")
	if _, err := c.Put(ctx, "k", "acknowledged"); err != nil {
		t.Fatal(err)
	}
	s.Stop()
	err := s.Replace(ctx, store.KVD)
	if t.Logf("after the crash: %v", err); err != nil {
		if !strings.Contains(err.Error(), "may lack acknowledged writes") {
			t.FailNow()
		}
		s.Stop()
		if err = s.Replace(ctx, store.Etcd); err == nil {
			terminate(t, s)
			err = s.Replace(ctx, store.KVD)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	if a, err := c.Get(ctx, "k"); err != nil || a.Count != 1 {
		t.Errorf("got %v, %v", a, err)
	}
}
