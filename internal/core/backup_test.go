package core

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestStatusShowsTheNewestRestorablePoint(t *testing.T) {
	f := newest(t, 3, Options{})
	if b := f.m.status().Backup; b != nil {
		t.Fatalf("before any backup: %+v", b)
	}
	report := func(r kv.BackupReport) RequestID {
		return f.admin(&kv.AdminRequest{Status: &kv.StatusQuery{Backup: &r}})
	}
	now := kv.MakeTimestamp(f.m.clusterMillis(), 0)
	want := kv.BackupReport{Destination: "s3://b/p", Restorable: now, Continuous: true}
	f.must(report(want))
	f.must(report(kv.BackupReport{Destination: "late", Restorable: now - 1}))
	f.wantError(report(kv.BackupReport{Restorable: addDuration(now, time.Hour)}), kv.Invalid, "has not allocated")
	f.wantError(report(kv.BackupReport{Destination: strings.Repeat("x", kv.BackupDestinationBytesMax+1), Restorable: now + 1}), kv.Limit, "destination")

	f.m = loaded(t, f.opts, f, f.keys)
	f.elect()
	f.run(time.Minute)
	if b := f.m.status().Backup; b == nil || b.BackupReport != want || b.Age < time.Minute || b.Age > 2*time.Minute {
		t.Errorf("a minute after a restart: %+v", b)
	}
}

func TestNoBackupHidesAStoppedFollower(t *testing.T) {
	f := newest(t, 3, Options{})
	now := kv.MakeTimestamp(f.m.clusterMillis(), 0)
	report := func(dest string, point kv.Timestamp, continuous bool, want string) {
		t.Helper()
		f.must(f.admin(&kv.AdminRequest{Status: &kv.StatusQuery{Backup: &kv.BackupReport{Destination: dest, Restorable: point, Continuous: continuous}}}))
		f.m = loaded(t, f.opts, f, f.keys)
		f.elect()
		var got string
		for _, b := range f.m.status().ContinuousBackups {
			got += b.Destination
		}
		if got != want {
			t.Fatalf("after a report for %s, the continuous backups are %q, want %q", dest, got, want)
		}
	}
	report("a", now-9, true, "a")
	report("single", now-8, false, "a")
	report("b", now-7, true, "ab")
	report("a", now-6, true, "ba")
	report("a", now-9, true, "ba")
	report("b", 0, true, "a")
	report("a", 0, true, "")
}

func TestOnlyARollbackChangesATimeline(t *testing.T) {
	f := newest(t, 3, Options{})
	f.run(time.Second)
	older := maps.Clone(f.keys)
	f.run(2 * time.Second)
	granted := f.m.Bound() - 1
	timeline := func() uint64 {
		all := f.m.state.timelineList()
		return all[slices.IndexFunc(all, func(x kv.Timeline) bool { return x.From <= granted && granted < x.To })].ID
	}
	restart := func() {
		f.m = loaded(t, f.opts, f, f.keys)
		f.elect()
		f.run(10 * time.Second)
	}
	want := timeline()
	if restart(); timeline() != want {
		t.Error("a restart changed the timeline of an earlier timestamp")
	}
	f.keys = older
	if restart(); timeline() == want {
		t.Error("a rollback kept the timeline of a lost timestamp")
	}
}
