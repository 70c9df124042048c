package core

import (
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
