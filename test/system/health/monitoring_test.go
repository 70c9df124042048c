package health

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// served is the text of /metrics of all nodes that run.
func served(t *testing.T, c *cluster.Cluster) string {
	var all strings.Builder
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		r, err := http.Get("http://" + n.Admin + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(&all, r.Body); errors.Join(err, r.Body.Close()) != nil || r.StatusCode != http.StatusOK {
			t.Fatal(r.Status, err, &all)
		}
	}
	return all.String()
}

// awaitAbove0 waits until some node has counted something in a series.
func awaitAbove0(t *testing.T, c *cluster.Cluster, series string, meanwhile func()) {
	t.Helper()
	above := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` [1-9]`)
	c.Eventually(t, series, func() error {
		if meanwhile(); !above.MatchString(served(t, c)) {
			return errors.New("it is 0 or missing on all nodes")
		}
		return nil
	})
}

func TestMonitoring(t *testing.T) {
	c := cluster.StartSecure(t, 3, "--slow-request", "1ns", "--requests-max", "32")
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "shop", "--split-at", "m")
	c.MustCLI(t, "keyspace", "set", "shop", "--quota", "1GiB")
	c.MustCLI(t, "--keyspace", "shop", "put", "apple", "1")
	c.MustCLI(t, "--keyspace", "shop", "del", "berry", "plum")
	c.MustCLI(t, "--keyspace", "shop", "scan", "a")
	slow := c.MustCLI(t, "--keyspace", "shop", "slow")
	for _, want := range []string{`"commit".*"key":"apple".*"consensus_ms":`, `"transaction".*"participants_ms":`, `"scan".*"key":"a".*"storage_ms":`} {
		if !regexp.MustCompile(want + `[0.]*[1-9]`).MatchString(slow) {
			t.Errorf("no slow request has %s above 0:\n%s", want, slow)
		}
	}
	for _, series := range []string{`kvd_request_duration_seconds_count{request="transaction"}`, "kvd_leader_changes_total", `kvd_disk_free_bytes{directory="log"}`} {
		awaitAbove0(t, c, series, func() {})
	}
	app := c.Client(t)
	written, err := app.Put(t.Context(), []byte("k"), nil)
	if err == nil {
		err = app.Admin().ReportBackup(t.Context(), kv.BackupReport{Destination: "s3://b/p", Restorable: written.Timestamp, Continuous: true})
	}
	if status := c.MustCLI(t, "status"); err != nil || !regexp.MustCompile(`"backup_age\w*":\d.*"backup_destination":"s3://b/p"`).MatchString(status) {
		t.Errorf("after a backup report (%v): %s", err, status)
	}
	c.Eventually(t, "all names are served", func() error { return unserved(t, served(t, c)) })
	checkDocumented(t, served(t, c))
	awaitAbove0(t, c, "kvd_requests_refused_total", func() { c.CLI(t, "bench", "run", "--workers", "128", "--keys", "10", "--duration", "200ms") })
	c.Nodes[2].Kill(t)
	awaitAbove0(t, c, `kvd_partitions{state="under_replicated"}`, func() {})
	if r := c.CLI(t, "status", "--strict"); r.Code == 0 {
		t.Error(r)
	}
}

var (
	selector = regexp.MustCompile(`\b((?:kvd|process|go)_\w+)(?:\{([^}]*)\})?`)
	matcher  = regexp.MustCompile(`(\w+)[=!~]+\\?"([^"\\]*)`)
)

// unserved names the metrics, labels and values that rules, dashboard and manual ask for in vain.
func unserved(t *testing.T, metrics string) (missing error) {
	for _, file := range []string{"monitoring/alerts.yml", "monitoring/dashboard.json", "operate/monitoring.md"} {
		text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", file))
		if err != nil || !selector.Match(text) || strings.HasSuffix(file, ".json") && !json.Valid(text) {
			t.Fatalf("%s cannot be read: %v", file, err)
		}
		for _, s := range selector.FindAllStringSubmatch(string(text), -1) {
			wanted := []string{`(# TYPE )?` + s[1] + `[ {]`}
			for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
				for value := range strings.SplitSeq(m[2], "|") {
					if !strings.HasPrefix(value, "$") { // the dashboard's variables select labels that Prometheus adds
						wanted = append(wanted, fmt.Sprintf(`%s\{.*%s="%s"`, s[1], m[1], value))
					}
				}
			}
			for _, w := range wanted {
				if !regexp.MustCompile(`(?m)^` + w).MatchString(metrics) {
					missing = errors.Join(missing, fmt.Errorf("%s: %s", file, w))
				}
			}
		}
	}
	return missing
}

// checkDocumented fails if docs/operate/metrics.md lacks one of kvd's metrics in the text of
// /metrics.
func checkDocumented(t *testing.T, metrics string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "operate", "metrics.md"))
	names := regexp.MustCompile(`(?m)^# TYPE (kvd_\w+)`).FindAllStringSubmatch(metrics, -1)
	if err != nil || len(names) == 0 {
		t.Fatalf("cannot compare %d metrics with their reference: %v", len(names), err)
	}
	for _, name := range names {
		if !strings.Contains(string(page), "`"+name[1]+"`") {
			t.Errorf("docs/operate/metrics.md lacks %s: see declaredMetrics in internal/daemon", name[1])
		}
	}
}
