package backup

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// expiringWorld returns a cluster at version 12 with several pages of keys that expire.
func expiringWorld(t *testing.T) (_ *world, upgrade func()) {
	t.Parallel()
	w, upgrade := heldWorld(t, indexedVersion)
	w.update("default", 30, func(tx *client.Tx, i int) {
		tx.Put(numbered(i), make([]byte, pageBytes/10), client.WithTTL(time.Duration(i+1)*time.Hour))
	})
	w.put("default", "permanent", "")
	return w, upgrade
}

// converted waits for the end of the conversion, and returns its timestamp.
func (w *world) converted() (at kv.Timestamp) {
	poll.Until(w.t, "the index is converted", func() bool {
		now, err := w.Admin().Topology(w.ctx, "")
		if err == nil {
			at = now.LifetimesFrom
		}
		return at != 0
	})
	return at
}

// hoursLeft returns the remaining TTL of each key, or 0.
func (w *world) hoursLeft(keyspace string) map[string]time.Duration {
	w.t.Helper()
	all := map[string]time.Duration{}
	for key := range w.content(keyspace) {
		at, expires, err := w.In(keyspace).ExpiresAt(w.ctx, []byte(key))
		must(w.t, err)
		all[key] = 0
		if expires {
			all[key] = time.Until(at).Round(time.Hour)
		}
	}
	return all
}

// restoresTTLs checks that a backup restores the present keys of the default keyspace with their TTLs.
func (w *world) restoresTTLs(dir, as string, at kv.Timestamp) {
	w.t.Helper()
	must(w.t, w.restoreAt(dir, "default", as, at, small))
	w.hasTTLs(as, w.hoursLeft("default"))
}

func (w *world) hasTTLs(keyspace string, want map[string]time.Duration) {
	w.t.Helper()
	if got := w.hoursLeft(keyspace); !maps.Equal(got, want) || got["k00001"] != 2*time.Hour {
		w.t.Fatalf("the TTLs in %s are %v, want %v", keyspace, got, want)
	}
}

func TestUpgradeDuringBackup(t *testing.T) {
	for name, awaitsEnd := range map[string]bool{"the version advances": false, "the index is dropped": true} {
		t.Run(name, func(t *testing.T) {
			w, upgrade := expiringWorld(t)
			dir, notes := t.TempDir(), ""
			o := at(1, func() {
				upgrade()
				if awaitsEnd {
					w.converted()
				}
			})
			o.Note = func(text string) { notes += text }
			must(t, w.try(dir, What{}, accepting(o)))
			if !strings.Contains(notes, "starting over") {
				t.Errorf("the backup says %q", notes)
			}
			w.restoresTTLs(dir, "copy", 0)
		})
	}
}

func TestBackupsFromBeforeTheUpgrade(t *testing.T) {
	w, upgrade := expiringWorld(t)
	base, then := w.take(What{})
	unfinished := t.TempDir()
	if x, o := w.interrupted(2); x.try(unfinished, What{}, o) == nil {
		t.Fatal("it was not interrupted")
	}
	upgrade()
	full, saved := w.take(What{Since: base}) // it has to wait for the conversion
	if end := w.converted(); saved.Timestamp < end || saved.Keys != then.Keys {
		t.Errorf("the conversion ended at %v, and the backups are %+v and %+v", end, then, saved)
	}
	w.restoresTTLs(base, "base", 0)
	w.restoresTTLs(full, "full", 0)
	must(t, w.try(unfinished, What{}, small))
	w.restoresTTLs(unfinished, "resumed", 0)

	refused(t, w.try(t.TempDir(), What{At: then.Timestamp}, small), kv.TooOld, "upgrade", "--without-expiry")
	must(t, w.try(t.TempDir(), What{At: then.Timestamp, WithoutExpiry: true}, small))

	w.put("default", "later", "", client.WithTTL(time.Hour))
	next, saved := w.take(What{Since: full, Keyspace: "default"})
	if saved.Keys != 1 {
		t.Errorf("the next increment has %d keys", saved.Keys)
	}
	w.restoresTTLs(next, "next", 0)
}

func TestUpgradeDuringRestore(t *testing.T) {
	w, _ := expiringWorld(t)
	dir, _ := w.take(What{})
	to, upgrade := heldWorld(t, indexedVersion)
	o := at(2, func() { // the first report precedes the first commit
		if to.keyspace(kv.KeyspaceExpiry).ID == 0 {
			t.Error("the restore has written no index entries")
		}
		upgrade()
	})
	must(t, to.restore(dir, "", "", o))
	to.converted()
	to.hasTTLs("default", w.hoursLeft("default"))
}

func TestUpgradeEndsTheChain(t *testing.T) {
	w, upgrade := expiringWorld(t)
	dest := t.TempDir()
	x := w.attach(dest, small)
	end := x.full()
	upgrade()
	w.put("default", "later", "", client.WithTTL(time.Hour))
	if err := x.try(); !isUpgrade(err) {
		t.Fatalf("the log continues after the upgrade: %v", err)
	}
	x = w.attach(dest, small)
	x.during(x.upkeep.round)
	if x.catalog.Index != nil {
		t.Fatal("the core's policy still lists the index")
	}
	poll.Until(t, "the second chain is restorable", func() bool { x.step(); return len(w.intervals(dest)) == 2 })
	if all := w.intervals(dest); all[0].To < end || all[1].From < w.converted() {
		t.Errorf("the conversion ended at %v, and the intervals are %+v", w.converted(), all)
	}
	w.restoresTTLs(dest, "copy", 0)
}
