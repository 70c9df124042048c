package health

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

const (
	rulesPath = "../../../docs/monitoring/alerts.yml"
	// replayMinutes exceeds the longest time for which an alert waits.
	replayMinutes = 70
	scrapeEvery   = 400 * time.Millisecond
)

// A recording holds some seconds of a cluster's metrics. The rules are evaluated on an hour in which
// these seconds repeat, one scrape a minute. A gauge that wavers thus keeps resetting its alert, as
// it would in Prometheus. Counters keep their rate per second.
type recording struct {
	scrapes []scrape
	// age is added to the gauges in ages, unless they are 0, because no test can wait for hours.
	age time.Duration
}

type scrape struct {
	at     time.Time
	values map[string]float64 // by series
}

var (
	sample   = regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? (\S+)$`)
	counters = regexp.MustCompile(`^\w+_(total|bucket)\{`)
	ages     = regexp.MustCompile(`^kvd_(feed_lag|hold_age)_seconds\{`)
	fired    = regexp.MustCompile(`\{alertname="(\w+)"\}`)
)

func readRules(t *testing.T) string {
	text, err := os.ReadFile(rulesPath)
	check(t, err)
	return string(text)
}

// metricsOf returns the page of a node's metrics, or "" if it does not respond.
func metricsOf(t *testing.T, n *cluster.Node) string {
	if !n.Running() {
		return "" // another process may have its port by now
	}
	const scrapeTimeout = 10 * time.Second // Prometheus's default
	ctx, cancel := context.WithTimeout(t.Context(), scrapeTimeout)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/metrics", http.NoBody)
	check(t, err)
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		return ""
	}
	page, err := io.ReadAll(r.Body)
	if errors.Join(err, r.Body.Close()) != nil || r.StatusCode != http.StatusOK {
		return ""
	}
	return string(page)
}

// scrape adds the series that the rules mention, with the labels that Prometheus would attach.
func (r *recording) scrape(t *testing.T, c *cluster.Cluster) {
	s, rules := scrape{time.Now(), map[string]float64{}}, readRules(t)
	for _, n := range c.Nodes {
		target, page := fmt.Sprintf(`job="kvd",instance="node%d"`, n.Index), metricsOf(t, n)
		s.values["up{"+target+"}"] = float64(min(len(page), 1))
		for _, m := range sample.FindAllStringSubmatch(page, -1) {
			if strings.Contains(rules, m[1]) {
				value, err := strconv.ParseFloat(m[3], 64)
				check(t, err)
				s.values[m[1]+"{"+strings.TrimSuffix(target+","+m[2], ",")+"}"] = value
			}
		}
	}
	r.scrapes = append(r.scrapes, s)
}

func record(t *testing.T, c *cluster.Cluster, scrapes int) *recording {
	r := &recording{}
	for i := range scrapes {
		if i > 0 {
			time.Sleep(scrapeEvery)
		}
		r.scrape(t, c)
	}
	return r
}

// replay returns the values of a series in promtool's notation.
func (r *recording) replay(series string) string {
	var values []string
	total := r.scrapes[0].values[series]
	for minute := range replayMinutes + 1 {
		i := minute % (len(r.scrapes) - 1)
		before, now := r.scrapes[i], r.scrapes[i+1]
		value, ok := now.values[series]
		switch {
		case !ok:
			values = append(values, "stale")
			continue
		case counters.MatchString(series):
			if last := before.values[series]; last <= value { // otherwise the node has restarted
				value -= last
			}
			total += value / now.at.Sub(before.at).Minutes()
			value = total
		case ages.MatchString(series) && value > 0:
			value += r.age.Seconds()
		}
		values = append(values, strconv.FormatFloat(value, 'f', -1, 64))
	}
	return strings.Join(values, " ")
}

// alerts returns the alerts that fire at some time of the replay.
func (r *recording) alerts(t *testing.T) (names []string) {
	rules, err := filepath.Abs(rulesPath)
	check(t, err)
	text := fmt.Appendf(nil, "rule_files: [%q]\ntests:\n- interval: 1m\n  input_series:\n", rules)
	all := map[string]bool{}
	for _, s := range r.scrapes {
		for series, value := range s.values {
			if value != 0 || !counters.MatchString(series) { // unused counters would only slow promtool down
				all[series] = true
			}
		}
	}
	for series := range all {
		text = fmt.Appendf(text, "  - {series: %q, values: %q}\n", series, r.replay(series))
	}
	// promtool prints a result only if it is unexpected.
	const query = `count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1d]))`
	text = fmt.Appendf(text, "  promql_expr_test:\n  - {expr: %q, eval_time: %dm, exp_samples: []}\n", query, replayMinutes)
	file := filepath.Join(t.TempDir(), "replay.yml")
	check(t, os.WriteFile(file, text, 0o600))
	result := cluster.Run(t, []string{"GOMAXPROCS=1", "GOGC=400"}, "promtool", "test", "rules", file)
	for _, m := range fired.FindAllStringSubmatch(result.Stdout+result.Stderr, -1) {
		names = append(names, m[1])
	}
	if result.Code != 0 && len(names) == 0 {
		t.Fatal(result)
	}
	return names
}

func hasPromtool(t *testing.T) bool {
	_, err := exec.LookPath("promtool")
	if err != nil {
		t.Log("alerts are not checked: promtool, which comes with Prometheus, is not on the PATH")
	}
	return err == nil
}

// awaitAlerts takes recordings until one raises the wanted alerts, and returns all that it raises.
func awaitAlerts(t *testing.T, c *cluster.Cluster, take func() *recording, wanted ...string) (all []string) {
	t.Helper()
	if !hasPromtool(t) {
		return nil
	}
	c.Eventually(t, fmt.Sprint("the alerts ", wanted), func() error {
		all = take().alerts(t)
		if slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(all, name) }) {
			return fmt.Errorf("the alerts are %v", all)
		}
		return nil
	})
	return all
}

// fires waits until the cluster is in a state that raises the wanted alerts if it lasts.
func fires(t *testing.T, c *cluster.Cluster, wanted ...string) (all []string) {
	t.Helper()
	return awaitAlerts(t, c, func() *recording { return record(t, c, 4) }, wanted...)
}

// staysSilent waits for a recording that raises no alert. The replay makes a passing state last, so
// other recordings may raise some. Those for a slow or full machine can be right at any time.
func staysSilent(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if !hasPromtool(t) {
		return
	}
	c.Eventually(t, "no alert", func() error {
		all := slices.DeleteFunc(record(t, c, 6).alerts(t), func(name string) bool {
			return !*allAlerts && (name == "KvdDiskSlow" || name == "KvdRequestsSlow" || name == "KvdDiskLow")
		})
		if len(all) > 0 {
			t.Log("a recording raises ", all)
			return fmt.Errorf("the alerts are %v", all)
		}
		return nil
	})
}
