package health

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

var allAlerts = flag.Bool("all-alerts", false, "also provoke the alerts that take long, or need a machine that is otherwise idle")

// alertCase begins a test that checks nothing but alerts.
func alertCase(t *testing.T) {
	if !hasPromtool(t) {
		t.SkipNow()
	}
	t.Parallel()
}

func slowAlertCase(t *testing.T) {
	if !*allAlerts {
		t.Skip("it is slow: pass -all-alerts")
	}
	alertCase(t)
}

// repeat calls f with pauses, until stop is called or the test ends.
func repeat(t *testing.T, pause time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(pause) {
			f(ctx)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func lacks(t *testing.T, alerts []string, unwanted string) {
	t.Helper()
	if slices.Contains(alerts, unwanted) {
		t.Errorf("%s is among the alerts %v", unwanted, alerts)
	}
}

func TestEveryAlertIsProvoked(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	check(t, err)
	var calls string
	for _, name := range files {
		source, err := os.ReadFile(name)
		check(t, err)
		calls += strings.Join(regexp.MustCompile(`\b(fires|awaitAlerts)\(t, c, [^)\n]*`).FindAllString(string(source), -1), "")
	}
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(readRules(t), -1)
	if len(alerts) == 0 {
		t.Fatal("the rules have no alerts")
	}
	for _, m := range alerts {
		if !strings.Contains(calls, `"`+m[1]+`"`) {
			t.Errorf("no test provokes %s on real processes, and passes its name to fires", m[1])
		}
	}
}

// The clients do what looks most like a failure without being one.
func TestAlertsAreSilentInHealthyUse(t *testing.T) {
	alertCase(t)
	c := cluster.New(t, 3)
	c.Secure(t)
	for _, n := range c.Nodes {
		n.Flags = []string{"--audit-log", n.Data + ".audit"}
	}
	c.Restart(t)
	awaitHealthy(t, c)
	c.MustCLI(t, "keyspace", "set", "default", "--quota", "1GiB")
	db, key := c.Client(t), []byte("k")
	repeat(t, 200*time.Millisecond, func(ctx context.Context) {
		written, err := db.Put(ctx, key, nil, client.WithTTL(time.Second))
		if err == nil {
			err = db.Admin().ReportBackup(ctx, kv.BackupReport{Destination: "s3://b/p", Restorable: written.Timestamp, Continuous: true})
		}
		if err != nil && ctx.Err() == nil {
			t.Log(err)
		}
		_, _ = db.Get(ctx, []byte("absent"))
	})
	repeat(t, 0, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		defer cancel()
		for range db.Watch(ctx, client.Prefix([]byte("quiet"))) {
		}
	})
	snapshot, err := db.Snapshot(t.Context())
	check(t, err)
	defer snapshot.Close()
	awaitPage(t, c, "/metrics", `kvd_requests_total\{kind="canceled"\} [1-9]`)
	awaitPage(t, c, "/metrics", `kvd_backup_continuous 1`)
	staysSilent(t, c)
}

func TestAlertForASlowWatcher(t *testing.T) {
	alertCase(t)
	c := cluster.Start(t, 1)
	const values = 12
	db, value := c.Client(t), make([]byte, 1<<20)
	first, err := db.Put(t.Context(), []byte("k"), nil)
	check(t, err)
	for range values {
		_, err := db.Put(t.Context(), []byte("k"), value)
		check(t, err)
	}
	time.Sleep(2 * time.Second) // the lag is the age of these writes
	// The consumer pauses for longer than any request of a watch waits.
	pause := func() *recording {
		r := record(t, c, int(5*kv.FeedWaitMax/scrapeEvery))
		r.age = 10 * time.Minute
		return r
	}
	received := 0
	for e, err := range db.Watch(t.Context(), client.Range{}, client.FromTimestamp(first.Timestamp)) {
		check(t, err)
		if e.Kind != client.Put {
			continue
		}
		if received == 0 {
			awaitAlerts(t, c, pause, "KvdWatchBehind")
		}
		received++
		if received == values {
			break
		}
	}
	awaitPage(t, c, "/metrics", `kvd_feed_lag_seconds 0\n`)
}

func TestAlertsForNeglect(t *testing.T) {
	alertCase(t)
	logs := t.TempDir()
	c := cluster.Start(t, 1, "--audit-log", filepath.Join(logs, "audit"))
	db := c.Client(t)
	snapshot, err := db.Snapshot(t.Context())
	check(t, err)
	defer snapshot.Close()
	check(t, os.RemoveAll(logs))
	_, err = db.Put(t.Context(), []byte("k"), make([]byte, 1<<20))
	check(t, err)
	c.MustCLI(t, "keyspace", "set", "default", "--quota", "1KiB")
	awaitPage(t, c, "/metrics", `kvd_audit_dropped_total [1-9]`)
	check(t, os.Mkdir(logs, 0o700))
	old := kv.MakeTimestamp(time.Now().Add(-27*time.Hour).UnixMilli(), 0)
	check(t, db.Admin().ReportBackup(t.Context(), kv.BackupReport{Destination: "s3://b/p", Restorable: old, Continuous: true}))
	hoursLater := func() *recording {
		r := record(t, c, 4)
		r.age = 6 * time.Hour
		return r
	}
	awaitAlerts(t, c, hoursLater, "KvdAuditRecordsLost", "KvdQuotaReached", "KvdBackupBehind", "KvdBackupOld", "KvdSnapshotHeld")
}

func TestAlertsForCrashes(t *testing.T) {
	alertCase(t)
	c := cluster.Start(t, 1, "--audit-log", filepath.Join(t.TempDir(), "audit"), "--headroom-bytes", "1000000GiB")
	awaitPage(t, c, "/metrics", `kvd_audit_records_total [1-9]`)
	lacks(t, fires(t, c, "KvdDiskFull"), "KvdAuditRecordsLost")
	crashes := func() *recording {
		r := record(t, c, 2)
		c.KillAll(t)
		c.Restart(t)
		r.scrape(t, c)
		return r
	}
	awaitAlerts(t, c, crashes, "KvdNodeRestarts")
	lacks(t, fires(t, c, "KvdAuditRecordsLost"), "KvdNodeRestarts")
}

func TestSeriesOfARemovedNodeEnd(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 5)
	awaitHealthy(t, c)
	removed, away := c.Nodes[4], c.Nodes[3]
	label := fmt.Sprintf(`peer="%d"`, removed.ID)
	awaitPage(t, c, "/metrics", `kvd_peer_received_bytes_total\{`+label)
	c.MustCLI(t, "--timeout", "60s", "decommission", fmt.Sprint(removed.ID))
	removed.Wait(t)
	away.Kill(t)
	away.Restart(t)
	for _, n := range c.Nodes[:4] {
		c.Eventually(t, "the series end", func() error {
			page := metricsOf(t, n)
			if strings.Contains(page, label) || strings.Count(page, "\nkvd_peer_round_trip_seconds_count{") != 3 {
				return fmt.Errorf("node %d has %q", n.ID, regexp.MustCompile(`kvd_peer_up\{.*|.*`+label+`.*`).FindAllString(page, -1))
			}
			return nil
		})
	}
}
