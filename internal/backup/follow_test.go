package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/internal/testkit/testenv"
	"github.com/kvd-db/kvd/kv"
)

// stepper is a session of a follower that advances only when the test says so.
type stepper struct {
	*tail
	w *world
}

// attach starts a follower that writes a segment in every step.
func (w *world) attach(dest string, o Options) stepper {
	w.t.Helper()
	x, err := w.tryAttach(dest, o)
	must(w.t, err)
	return x
}

func (w *world) tryAttach(dest string, o Options) (_ stepper, err error) {
	f := &follower{cluster: cluster{newRun(o), w.Admin().Router()}, Schedule: Schedule{tick: 1, logBytes: logBytesDefault}}
	f.dest, err = f.open(dest)
	must(w.t, err)
	x := stepper{&tail{follower: f}, w}
	w.t.Cleanup(func() { f.hold.Release() })
	return x, x.attach(w.ctx)
}

// try brings the log up to the present.
func (x stepper) try() error {
	for {
		if behind, err := x.advance(x.w.ctx); !behind || err != nil {
			return err
		}
	}
}

func (x stepper) step() kv.Timestamp {
	x.w.t.Helper()
	must(x.w.t, x.try())
	return x.last.To
}

// during steps for as long as a task of the upkeep waits for segments.
func (x stepper) during(task func(context.Context) error) {
	x.w.t.Helper()
	x.step()
	done := make(chan error, 1)
	go func() { done <- task(x.w.ctx) }()
	for len(done) == 0 {
		if time.Sleep(2 * time.Millisecond); x.upkeep.wantsAnchor.Load() {
			x.step()
		}
	}
	must(x.w.t, <-done)
}

// full takes a full backup, and returns the first point that it restores.
func (x stepper) full() kv.Timestamp {
	x.w.t.Helper()
	x.during(func(ctx context.Context) error { return x.upkeep.takeFull(ctx, 1<<40) })
	must(x.w.t, x.chain.listFulls(x.w.ctx))
	ready := x.chain.fulls[len(x.chain.fulls)-1].ready
	poll.Until(x.w.t, "the log reaches the full backup", func() bool { return x.step() >= ready })
	return ready
}

func (w *world) contentAt(keyspace string, at kv.Timestamp) map[string]string {
	return w.content(keyspace, client.WithBound(client.At(at)))
}

func (w *world) intervals(dest string) []Interval {
	all, err := List(w.ctx, dest, small)
	must(w.t, err)
	return all
}

// long skips a slow test under -short, which the race detector uses, and runs it in parallel.
func long(t *testing.T) *testing.T {
	if testing.Short() {
		t.Skip("it takes seconds")
	}
	t.Parallel()
	return t
}

func logObjects(dest string) []string {
	all, _ := filepath.Glob(filepath.Join(dest, "chain-*", logName, "*"))
	return all
}

func TestEveryPointIsRestored(t *testing.T) {
	testenv.Long(t)
	everyPointIsRestored(long(t))
}

func everyPointIsRestored(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	public, private := withKey(t)
	w.create("ranged", client.ByRange([]byte("secret-bound")))
	w.fill("ranged", 100, "secret-value")
	must(t, w.Admin().AddUser(w.ctx, "secret-user"))
	x := w.attach(dest, public)
	points := []kv.Timestamp{x.full()}
	w.create("hashed", client.ByHash(2))
	for round := range 3 {
		c, err := w.Update(w.ctx, func(_ context.Context, tx *client.Tx) error {
			for i := range 60 {
				tx.In("ranged").Put(numbered(30*round+i), fmt.Append(nil, "secret-", round))
				tx.In("hashed").Put(numbered(round*i), fmt.Append(nil, round))
			}
			tx.In("ranged").Delete(numbered(round))
			return nil
		})
		must(t, err)
		points = append(points, c.Timestamp-1, c.Timestamp)
		if _, err := x.admin(w.ctx, &kv.AdminRequest{Split: &kv.Split{Keyspace: "ranged", Key: numbered(40 + round)}}); round == 1 {
			must(t, err)
			x = w.attach(dest, public) // a restart
			x.step()
		}
	}
	for i := range 4 { // more than a page of changes
		w.put("ranged", fmt.Sprint("large", i), strings.Repeat("v", kv.ScanPageBytesMax/4))
	}
	points = append(points, x.step())
	for i, at := range points {
		for _, name := range []string{"ranged", "hashed"}[:min(i+1, 2)] {
			must(t, w.restoreAt(dest, name, fmt.Sprint(name, i), at, private))
			w.has(fmt.Sprint(name, i), w.contentAt(name, at))
		}
	}
	for _, at := range []kv.Timestamp{points[0] - 1, x.last.To + 1} {
		refused(t, w.restoreAt(dest, "", "", at, private), kv.NotFound, timeOf(points[0]), timeOf(x.last.To))
	}
	refused(t, w.restore(dest, "", "", small), kv.Denied, "--identity")
	must(t, filepath.WalkDir(dest, func(path string, _ fs.DirEntry, _ error) error {
		if b, _ := os.ReadFile(path); bytes.Contains(b, []byte("secret-")) || bytes.Contains(b, []byte("c2VjcmV0")) { // the latter in base64
			t.Errorf("%s can be read without the key", path)
		}
		return nil
	}))
	_, err := w.tryAttach(dest, small)
	refused(t, err, kv.Invalid, "--encrypt-to")
}

func TestExpiryIsInTheLog(t *testing.T) { betweenVersions(t, expiryIsInTheLog) }

func expiryIsInTheLog(t *testing.T, w, to *world) {
	dest := t.TempDir()
	x := w.attach(dest, small)
	x.full()
	lease, err := w.GrantLease(w.ctx, time.Hour)
	must(t, err)
	w.put("default", "leased", "", client.WithLease(lease))
	w.update("default", 100, func(tx *client.Tx, i int) { tx.Put(numbered(i), nil, client.WithTTL(time.Hour)) })
	w.put("default", "k00007", "stays")
	w.put("default", "k00008", "keeps its TTL", client.KeepTTL())
	x.step()
	must(t, to.restore(dest, "", "", small))
	to.has("default", w.content("default"))
	must(t, to.RevokeLease(w.ctx, lease.ID()))
	to.nodes.Advance(61 * time.Minute)
	poll.Until(to.t, "keys expire", func() bool { return len(to.content("default")) <= 1 })
	to.has("default", map[string]string{"k00007": "stays"})
	_, err = to.tryAttach(dest, small)
	refused(t, err, kv.Exists, "another cluster")
}

func TestRevisionsKeepTheirTime(t *testing.T) { revisionsKeepTheirTime(long(t)) }

// The follower is down while the keyspace changes once a minute.
func revisionsKeepTheirTime(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	exact := small
	exact.Revisions = RevisionsExact
	w.create("etcd", client.Revisioned())
	k := w.keyspace("etcd")
	w.revisioned(k, revisionedPut(k, "a", "0", 0))
	x := w.attach(dest, small)
	x.full()
	w.revisioned(k, kv.RevisionedRequest{Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{ID: 7, TTL: 5 * time.Hour}}})
	points := map[kv.Timestamp]kv.Revision{}
	for i := range 3 {
		revision := w.revisioned(k, revisionedPut(k, fmt.Sprint(i), "v", 7)).Revision
		points[w.pass()] = revision
	}
	x = w.attach(dest, small)
	x.stride = 1 << 50
	x.step()
	for at, revision := range points {
		as := fmt.Sprint("at", revision)
		must(t, w.restoreAt(dest, "etcd", as, at, exact))
		if got, want := w.state(as, 0), w.state("etcd", revision); got != want {
			t.Fatalf("%s, want %s", got, want)
		}
		if l := w.revisioned(w.keyspace(as), kv.RevisionedRequest{Lease: &kv.LeaseRequest{Look: &kv.LeaseLook{ID: 7}}}).Leases[0]; l.TTL != 5*time.Hour {
			t.Fatalf("the lease is %+v", l)
		}
	}

	// The log also has the keyspaces that were imported meanwhile, with their gaps and compactions.
	must(t, w.restore(dest, "etcd", "jumped", small))
	jumped := w.keyspace("jumped")
	w.revisioned(jumped, kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	x.step()
	newest := w.revisioned(jumped, revisionedPut(jumped, "after", "v", 0)).Revision
	x.step()
	must(t, w.restore(dest, "jumped", "again", exact))
	a, err := x.state(w.ctx, w.keyspace("again"))
	must(t, err)
	if a.Revision != newest || a.Compacted != 3 || len(a.State.Gaps) != 1 || w.state("again", 0) != w.state("jumped", 0) {
		t.Fatalf("%+v %+v, want revision %d", a, a.State, newest)
	}
}

func TestDroppedKeyspacesAreKept(t *testing.T) { t.Parallel(); droppedKeyspacesAreKept(t) }

func droppedKeyspacesAreKept(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	w.put("default", "a", "")
	w.create("gone", client.ByRange())
	x := w.attach(dest, small)
	x.full()
	// The keyspace is written and dropped during the second full backup.
	reached, dropped := make(chan struct{}), make(chan struct{})
	x.Workers, x.Progress = 1, at(1, func() { close(reached); <-dropped }).Progress
	done := make(chan error, 1)
	go func() { done <- x.upkeep.takeFull(w.ctx, 1<<40) }()
	poll.Until(w.t, "the backup begins", func() bool {
		select {
		case <-reached:
			return true
		default:
			return x.step() == 0
		}
	})
	w.put("gone", "last", "words")
	last := x.step()
	must(t, w.Admin().DropKeyspace(w.ctx, "gone"))
	before := x.step()
	close(dropped)
	poll.Until(w.t, "the backup ends", func() bool { return x.step() != 0 && len(done) > 0 })
	must(t, <-done)
	refused(t, w.restoreAt(dest, "gone", "", before, small), kv.NotFound, fmt.Sprint("--at ", uint64(last)))
	var notes string
	if _, err := OpenAt(w.ctx, dest, "gone", last, nil, noting(&notes)); err != nil || strings.Contains(notes, "lacks keyspace") {
		t.Fatalf("the restore tries the full backup that was not complete yet: %v %s", err, notes)
	}
	must(t, w.restoreAt(dest, "gone", "", last, small))
	w.has("gone", map[string]string{"last": "words"})

	// It is replaced while the follower is down, so a restore must not pass the new one off as it.
	x.step()
	during := w.put("gone", "unread", "")
	must(t, w.Admin().DropKeyspace(w.ctx, "gone"))
	w.create("gone", client.ByRange())
	x.step()
	w.warns(dest, "gone", during, "may still have existed")
	refused(t, w.restoreAt(dest, "gone", "copy", during, small), kv.Limit, "--accept-loss")
}

// warns checks that a restore at a point has a warning with the given words.
func (w *world) warns(dest, only string, at kv.Timestamp, words string) {
	w.t.Helper()
	var notes string
	_, err := OpenAt(w.ctx, dest, only, at, nil, Options{Note: func(text string) { notes += text }})
	if must(w.t, err); !strings.Contains(notes, words) {
		w.t.Fatalf("the restore says %q, want %q", notes, words)
	}
}

// The test shares a cluster between three properties of a follower that has run for a while.
func TestLongRunningFollower(t *testing.T) {
	w, dest := newWorld(long(t), 1), t.TempDir()
	w.create("etcd", client.Revisioned())
	x := w.attach(dest, small)
	x.full()

	w.revise("etcd", "a", "")
	during := w.pass()
	x.asking = time.Now().Add(-time.Hour)
	x.step()
	w.warns(dest, "etcd", during, "no timestamp")
	refused(t, w.restoreAt(dest, "etcd", "undated", during, small), kv.Limit, "--accept-loss")
	must(t, w.restoreAt(dest, "etcd", "undated", during, accepting(small)))

	_, err := x.admin(w.ctx, &kv.AdminRequest{Split: &kv.Split{Keyspace: "default", Key: []byte("m")}})
	must(t, err)
	poll.Until(w.t, "the follower learns of the split", func() bool {
		x.step()
		return len(x.catalog.find(w.keyspace("default").ID).Bounds) == 1
	})

	// Packing finds a damaged object, and a new full backup makes the end of the log restorable.
	w.put("default", "b", "")
	x.step()
	path := x.chain.dir.Sub(logName).Path(logObjectName(x.last.First, x.last.First))
	b, err := os.ReadFile(path)
	must(t, err)
	b[len(b)-1] ^= 1
	must(t, os.WriteFile(path, b, 0o600))
	for x.last.Last < 3*packObjects/2 {
		x.step()
	}
	refused(t, w.restore(dest, "default", "copy", small), kv.Corruption, path)
	x.during(x.upkeep.round)
	poll.Until(w.t, "the end is restorable", func() bool { return x.step() != 0 && w.restore(dest, "default", "copy", small) == nil })
	w.has("copy", w.content("default"))
}

func TestFollowersTakeTurns(t *testing.T) { t.Parallel(); followersTakeTurns(t) }

func followersTakeTurns(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	x := w.attach(dest, small)
	x.full()
	rival, sleeper := w.attach(dest, small), w.attach(dest, small)
	points := []kv.Timestamp{w.put("default", "a", "")}
	x.step()
	if err := rival.try(); !errors.Is(err, errOvertaken) {
		t.Fatalf("the second follower: %v", err)
	}
	for i := range packObjects + 2 {
		if i%20 == 0 {
			points = append(points, w.put("default", fmt.Sprint(i), ""))
		}
		x.step()
	}
	x.during(x.upkeep.round)
	if all := logObjects(dest); len(all) > packObjects/2 {
		t.Fatalf("the log is not packed: %d objects", len(all))
	}
	if err := sleeper.try(); !errors.Is(err, errOvertaken) {
		t.Fatalf("the follower that slept while its next segment was packed: %v", err)
	}
	for i, at := range points {
		must(t, w.restoreAt(dest, "default", fmt.Sprint("at", i), at, small))
		w.has(fmt.Sprint("at", i), w.contentAt("default", at))
	}
}

func TestDamagedLogsAreNamed(t *testing.T) { damagedLogsAreNamed(long(t)) }

func damagedLogsAreNamed(t testing.TB) {
	w, dest, other := newWorld(t, 1), t.TempDir(), t.TempDir()
	x := w.attach(dest, small)
	ready := x.full()
	w.put("default", "a", "")
	x.step()
	path := x.chain.dir.Sub(logName).Path(logObjectName(x.last.First, x.last.First))
	for y := w.attach(other, small); y.last.Last < x.last.Last; {
		y.step()
	}
	x.step()
	open := func() error {
		_, err := Open(w.ctx, dest, "", nil, small)
		return err
	}
	everyDamageIsNamed(t, path, 5, open)
	must(t, os.Rename(strings.Replace(path, dest, other, 1), path))
	refused(t, open(), kv.Corruption, path, "another chain")
	must(t, os.Remove(path))
	refused(t, open(), kv.Corruption, path+" is missing", timeOf(ready))
	x.during(x.upkeep.round) // it notices the hole
	poll.Until(w.t, "a second interval", func() bool { return x.step() != 0 && len(w.intervals(dest)) == 2 })
	must(t, w.restore(dest, "default", "copy", small))
	w.has("copy", w.content("default"))
}

func TestPruningKeepsEveryKeptPoint(t *testing.T) { t.Parallel(); pruningKeepsEveryKeptPoint(t) }

func pruningKeepsEveryKeptPoint(t testing.TB) {
	w, dest := newWorld(t, 1), t.TempDir()
	w.attach(dest, small).full()
	public, private := withKey(t)
	x := w.attach(dest, public) // new keys begin a new chain
	var ready, points []kv.Timestamp
	for i := range 3 {
		ready = append(ready, x.full())
		w.fill("default", 10, strings.Repeat(fmt.Sprint(i), 10<<10)) // needs a part
		points = append(points, x.step())
	}
	if all := w.intervals(dest); len(all) != 2 || all[1] != (Interval{ready[0], points[2], 3, true}) {
		t.Fatalf("before pruning: %+v", all)
	}
	chains, err := chainsIn(w.ctx, x.dest)
	must(t, err)
	// A jump of the cluster's clock deletes nothing.
	x.Keep = time.Hour
	must(t, x.upkeep.prune(w.ctx, chains, 2*points[2]))
	if all := w.intervals(dest); len(all) != 2 {
		t.Fatalf("after a jump of the clock: %+v", all)
	}
	poll.Until(w.t, "this machine's clock passes the cluster's", func() bool { return time.Now().UnixMilli() > points[2].UnixMillis() })
	x.Keep = time.Duration(points[2].UnixMillis()-ready[2].UnixMillis()+1) * time.Millisecond
	must(t, x.upkeep.prune(w.ctx, chains, points[2]))
	if all := w.intervals(dest); len(all) != 1 || all[0] != (Interval{ready[1], points[2], 2, true}) {
		t.Fatalf("after pruning: %+v", all)
	}
	if parts, _ := filepath.Glob(filepath.Join(dest, "*", partsName, "*-000000.kvb")); len(parts) != 2 {
		t.Errorf("the parts of the kept segments are %q", parts)
	}
	must(t, w.restoreAt(dest, "default", "kept", points[1], private))
	w.has("kept", w.contentAt("default", points[1]))
}

// Follow itself runs here: it reports, falls behind the retention, and begins a new chain.
func TestFollowerFallsBehind(t *testing.T) {
	t.Parallel()
	w, dest := newWorld(t, 1), t.TempDir()
	var notes sync.Map
	o := small
	o.Note = func(text string) { notes.Store(strings.Split(text, ":")[0], true) }
	followUntil := func(point kv.Timestamp) {
		ctx, cancel := context.WithCancel(w.ctx)
		done := make(chan error, 1)
		go func() { done <- Follow(ctx, w.Admin().Router(), dest, Schedule{tick: 20 * time.Millisecond}, o) }()
		defer func() { cancel(); must(t, <-done) }()
		poll.Until(w.t, "the cluster learns of the point", func() bool {
			s, err := w.Admin().Status(w.ctx)
			return len(done) > 0 || err == nil && s.Backup != nil && s.Backup.Restorable >= point && s.Backup.Continuous
		})
	}
	followUntil(w.put("default", "a", "then"))
	end := w.put("default", "a", "lost")
	poll.Until(w.t, "old versions are collected", func() bool {
		w.nodes.Advance(time.Hour)
		w.put("default", "a", "later")
		_, err := w.Get(w.ctx, []byte("a"), client.WithBound(client.At(end)))
		return kv.KindOf(err) == kv.TooOld
	})
	followUntil(w.put("default", "a", "now"))
	all := w.intervals(dest)
	if _, said := notes.Load("the log has fallen behind the retention"); !said || len(all) != 2 {
		t.Fatalf("said %t, intervals %+v", said, all)
	}
	for as, at := range map[string]kv.Timestamp{"then": all[0].To, "now": 0} {
		must(t, w.restoreAt(dest, "default", as, at, small))
		w.has(as, map[string]string{"a": as})
	}
}

func TestTwoRunsShareADirectory(t *testing.T) { t.Parallel(); twoRunsShareADirectory(t) }

// S3 has no locks, so a second run may resume and complete a backup that is still being written.
// Neither can read what the other one wrote.
func twoRunsShareADirectory(t testing.TB) {
	w, dir := newWorld(t, 1), t.TempDir()
	public, private := withKey(t)
	w.create("ranged", client.ByRange(numbered(150)))
	w.fill("ranged", 200, strings.Repeat("v", pageBytes/100))
	want := w.content("ranged")
	run := func(o Options) error {
		x := &taker{cluster: cluster{newRun(o), w.Admin().Router()}, What: What{Keyspace: "ranged"}}
		to, err := x.open(dir)
		if err == nil {
			err = x.survey(w.ctx)
		}
		var m *manifest
		if err == nil {
			m, err = x.begin(w.ctx, to)
		}
		if err != nil {
			return err
		}
		return x.save(w.ctx, m)
	}
	var second error
	first := at(1, func() {
		if _, second = w.In("ranged").Put(w.ctx, []byte("later"), nil); second == nil {
			second = run(public)
		}
	})
	first.EncryptTo = public.EncryptTo
	refused(t, run(first), kv.Exists, "complete backup")
	must(t, second)
	must(t, w.restore(dir, "ranged", "copy", private))
	w.has("copy", want)
}
