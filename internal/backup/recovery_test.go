package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// noting returns small, with its notes appended to a string.
func noting(notes *string) Options {
	o := small
	o.Note = func(text string) { *notes += text + "\n" }
	return o
}

// The log is given changes that the cluster does not have, as after a rollback within one timeline.
func TestLostWitnessStopsTheFollower(t *testing.T) {
	t.Parallel()
	lostWitnessStopsTheFollower(t)
}

func lostWitnessStopsTheFollower(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	w.create("hashed", client.ByHash(3))
	etcd, hashed := w.keyspace("etcd"), w.keyspace("hashed")
	x := w.attach(dest, small)
	x.full()
	version := w.put("hashed", "a", "")
	w.revisioned(etcd, revisionedPut(etcd, strings.Repeat("k", kv.KeyBytesMax), "", 0))
	w.put("default", strings.Repeat("k", kv.KeyBytesMax), "")
	x.step()
	x.step()
	if x = w.attach(dest, small); len(x.last.Witnesses) == 0 {
		t.Fatal("the log has no witnesses")
	}
	for id, lost := range map[kv.KeyspaceID]witness{hashed.ID: {At: version + 1}, etcd.ID: {At: 1, Revision: 2}} {
		x.last.Witnesses = map[kv.KeyspaceID]witness{id: lost}
		refused(t, x.try(), kv.Exists, "rolled back")
	}
	// A damaged log does not open the destination to another cluster.
	for _, path := range logObjects(dest) {
		must(t, os.Truncate(path, 5))
	}
	_, err := newWorld(t, 1).tryAttach(dest, small)
	refused(t, err, kv.Exists, "another cluster")
}

func TestStoppedFollowerHasTheLastWrite(t *testing.T) {
	t.Parallel()
	stoppedFollowerHasTheLastWrite(t)
}

func stoppedFollowerHasTheLastWrite(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	stopped, cancel := context.WithCancel(w.ctx)
	cancel()
	o, s := small, Schedule{tick: 20 * time.Millisecond}
	o.Timeout = time.Minute
	for _, as := range []string{"first", "second"} {
		w.put("default", "last", as)
		must(t, Follow(stopped, w.Admin().Router(), dest, s, o))
		must(t, w.restore(dest, "default", as, small))
		w.has(as, map[string]string{"last": as})
	}
	must(t, Forget(w.ctx, w.Admin().Router(), dest, o))
	refused(t, Forget(w.ctx, w.Admin().Router(), dest, o), kv.NotFound)
	w.nodes.Kill(0)
	o.Timeout = 50 * time.Millisecond
	refused(t, Follow(stopped, w.Admin().Router(), dest, s, o), kv.Timeout, "last writes may be missing")
}

func TestSameCommandResumesItsPoint(t *testing.T) {
	t.Parallel()
	w, dest := newWorld(t, 1), t.TempDir()
	w.put("default", "expires", "", client.WithTTL(time.Minute))
	w.put("default", "a", "then")
	x := w.attach(dest, small)
	x.full()
	run := func(w *world, text string, o Options) error {
		q := Command{Dir: dest, Keyspace: "default", As: "copy", At: x.step(), AtText: text}
		c, err := q.Open(w.ctx, func(context.Context) (*router.Router, error) { return w.Admin().Router(), nil }, small)
		if err == nil {
			_, err = c.Restore(w.ctx, w.Admin().Router(), q.As, o)
		}
		return err
	}
	if brief, o := w.interrupted(2); run(brief, "-1s", o) == nil {
		t.Fatal("it was not interrupted")
	}
	w.nodes.Advance(time.Minute)
	poll.Until(w.t, "the key expires", func() bool { return len(w.content("copy")) == 1 })
	w.put("default", "a", "later")
	refused(t, run(w, "-2s", small), kv.Exists, "not empty")
	var notes string
	must(t, run(w, "-1s", noting(&notes)))
	if w.has("copy", map[string]string{"a": "then"}); !strings.Contains(notes, "TTL has expired: 1\n") {
		t.Errorf("the restore says %q", notes)
	}
}

func TestAnyIntactPathIsUsed(t *testing.T) {
	t.Parallel()
	w, dest := newWorld(t, 1), t.TempDir()
	x := w.attach(dest, small)
	x.full()
	early := w.put("default", "a", "1")
	x.full()
	w.put("default", "b", "2")
	end := x.step()
	files, _ := filepath.Glob(x.chain.dir.Path(fullDir(x.chain.fulls[1].segment) + "*.kvb"))
	must(t, os.Remove(files[0]))
	x.Keep = -time.Hour
	must(t, x.upkeep.prune(w.ctx, []*logChain{x.chain}, end))
	w.warns(dest, "", 0, files[0]+" is missing")
	must(t, os.Remove(x.chain.dir.Path(x.chain.fulls[0].marker())))
	must(t, w.restore(dest, "default", "newest", small))
	w.has("newest", w.content("default"))

	must(t, x.chain.listLog(w.ctx))
	last := x.chain.dir.Sub(logName).Path(logObjectName(x.last.Last, x.last.Last))
	single, err := os.ReadFile(last)
	must(t, err)
	must(t, x.upkeep.writePack(w.ctx, x.chain.log))
	must(t, x.chain.listLog(w.ctx))
	must(t, os.Truncate(logObjects(dest)[0], x.chain.log[0].Bytes-1))
	refused(t, w.restore(dest, "default", "spare", small), kv.Corruption, ".pack")
	must(t, w.restoreAt(dest, "default", "early", early, small))
	w.has("early", map[string]string{"a": "1"})
	must(t, os.WriteFile(last, single, 0o600))
	must(t, w.restore(dest, "default", "spare", small))
	w.has("spare", w.content("default"))
}

func TestSuccessorIsNotSavedAsEmpty(t *testing.T) {
	t.Parallel()
	w, notes := newWorld(t, 1), ""
	w.create("shop", client.ByRange())
	at := w.put("shop", "a", "1")
	must(t, w.Admin().DropKeyspace(w.ctx, "shop"))
	w.create("shop", client.ByRange())
	refused(t, w.try(t.TempDir(), What{Keyspace: "shop", At: at}, small), kv.NotFound, "created again")
	refused(t, w.try(t.TempDir(), What{At: at}, small), kv.Limit, `"shop"`, "--accept-loss")
	if must(t, w.try(t.TempDir(), What{At: at}, accepting(noting(&notes)))); !strings.Contains(notes, `skipping keyspace "shop"`) {
		t.Errorf("the backup says %q", notes)
	}
}

func TestRestoreFitsTheQuota(t *testing.T) { restoreFitsTheQuota(long(t)) }

func restoreFitsTheQuota(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	k, x := w.keyspace("etcd"), w.attach(dest, small)
	limit := func(name string, bytes int64) {
		_, err := x.askPolicy(w.ctx, kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: name, BytesMax: bytes}})
		must(t, err)
	}
	w.revisioned(k, revisionedPut(k, "old", "v", 0))
	w.revisioned(k, kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 7, TTL: time.Hour}}})
	w.revisioned(k, revisionedPut(k, "deleted", "v", 7))
	x.full()
	w.revisioned(k, kv.RevisionedRequest{Lease: &kv.LeaseRequest{Revoke: 7}})
	var compacted kv.Revision
	for range 30 {
		compacted = w.revisioned(k, revisionedPut(k, "hot", strings.Repeat("v", 10<<10), 0)).Revision
	}
	x.step()
	base, _ := w.take(What{})
	w.revisioned(k, kv.RevisionedRequest{Compact: &kv.Compact{Revision: compacted}})
	w.revisioned(k, revisionedPut(k, "new", "v", 0))
	for _, quota := range []int64{100 << 10, 1 << 10} { // the keyspace itself exceeds the second
		limit("etcd", quota)
		x.step()
		increment, _ := w.take(What{Since: base})
		for i, from := range []string{dest, increment} {
			as, notes := fmt.Sprint("copy", quota, "-", i), ""
			w.create(as, client.Revisioned())
			limit(as, quota)
			must(t, w.restore(from, "etcd", as, noting(&notes)))
			policy, err := x.optionalPolicy(w.ctx)
			must(t, err)
			if w.state(as, 0) != w.state("etcd", 0) || w.state(as, compacted) != w.state("etcd", compacted) ||
				rightsIn(policy, as).quota != quota || strings.Contains(notes, "suspending") != (quota == 1<<10) {
				t.Fatalf("%s has %s and the quota %d; the restore says %q", as, w.state(as, 0), rightsIn(policy, as).quota, notes)
			}
		}
	}
}

func TestInterruptedRestoreKeepsTheQuota(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	c := cluster{newRun(small), w.Admin().Router()}
	w.put("default", "a", strings.Repeat("v", 10<<10))
	w.create("copy", client.ByRange())
	for _, name := range []string{"default", "copy"} {
		_, err := c.askPolicy(w.ctx, kv.PolicyRequest{Quota: &kv.SetQuota{Keyspace: name, BytesMax: 1 << 10}})
		must(t, err)
	}
	quota := func() int64 {
		policy, _ := c.optionalPolicy(w.ctx)
		return rightsIn(policy, "copy").quota
	}
	dir, _ := w.take(What{})
	brief, o := w.interrupted(1)
	interrupt := o.Progress
	o.Timeout, o.Progress = time.Minute, func(p Progress) {
		if quota() == 0 {
			interrupt(p)
		}
	}
	if err := brief.restore(dir, "default", "copy", o); err == nil || quota() != 1<<10 {
		t.Fatalf("the restore ends with %v, and leaves the quota %d", err, quota())
	}
	must(t, w.restore(dir, "default", "copy", small))
	if w.has("copy", w.content("default")); quota() != 1<<10 {
		t.Errorf("the resumed restore leaves the quota %d", quota())
	}
}
