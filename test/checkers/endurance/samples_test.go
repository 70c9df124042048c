package endurance

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// samplesPerPeriod makes a sample stand for a minute of the production build.
const samplesPerPeriod = 10

type sample struct {
	nodes         [3]map[string]float64 // metrics by series; empty for a node that is down
	own           map[string]float64    // the figures that are not metrics
	written, live int64
}

// get returns a figure of the test, or the highest value of a metric.
func (s *sample) get(name string) float64 {
	return max(s.own[name], s.nodes[0][name], s.nodes[1][name], s.nodes[2][name])
}

// figure is a quantity that is drawn and judged.
type figure struct {
	title, name string
	unit        float64
	slack       float64 // if set, the figure may grow by a quarter and this much
	least, most float64 // if most is set, the range of its mean in the last sixth
}

const (
	mib       = 1 << 20
	etcdUsage = `kvd_keyspace_used_bytes{keyspace="etcd"}`
)

var figures = []figure{
	{title: "Engine files, MiB", name: "kvd_engine_disk_bytes", unit: mib, slack: 1},
	{title: "Stored versions, MiB", name: "kvd_stored_bytes", unit: mib, slack: 1},
	{title: "Log, MiB", name: "kvd_log_bytes", unit: mib, slack: 8},
	{title: "Heap with caches, MiB", name: "go_memstats_heap_alloc_bytes", unit: mib, slack: 1},
	{title: "Live heap without blocks and memtables, MiB", name: "heap", unit: mib, slack: 4}, // the profile is a sample
	{title: "Goroutines", name: "go_goroutines", slack: 16},
	{title: "File descriptors", name: "process_open_fds", slack: 1},
	{title: "Metric series", name: "series", slack: 1},
	{title: "Keyspace etcd, MiB", name: etcdUsage, unit: mib, slack: 0.1},
	{title: "Keys with a TTL of one second", name: "brief", most: 1000},
	{title: "Reported bytes / retained bytes", name: "bytes", least: 0.95, most: 1.35},
	{title: "Reported keys / live keys", name: "keys", least: 1, most: 1},
	{title: "Put p99, ms", name: "latency"},
	{title: "Backup lag, s", name: "kvd_backup_age_seconds", most: 10},
	{title: "Watch lag, s", name: "watch", most: 10},
	{title: "Feed lag that the nodes report, s", name: "kvd_feed_lag_seconds", most: 10},
	{title: "Expiry backlog, s", name: "kvd_expiry_backlog_seconds", most: 10},
	{title: "Oldest hold, s", name: "kvd_hold_age_seconds", most: period.Seconds()},
	{title: "Garbage due, MiB", name: "kvd_garbage_due_bytes", unit: mib, slack: 32},
	{title: "L0 sublevels", name: "kvd_engine_l0_sublevels", most: 12},
	{title: "Write pressure", name: "kvd_write_pressure", most: 0.1},
}

func (f *figure) of(s *sample) float64 { return s.get(f.name) / max(f.unit, 1) }

func (f *figure) mean(all []sample) (sum float64) {
	for i := range all {
		sum += f.of(&all[i])
	}
	return sum / float64(len(all))
}

// scrape returns a sample that has only the nodes' metrics.
func (r *run) scrape() *sample {
	s := &sample{}
	for n, admin := range r.admins {
		s.nodes[n] = map[string]float64{}
		text, _ := bodyOf(web.Get("http://" + admin + "/metrics")) // the node may be away
		for line := range strings.Lines(string(text)) {
			if at := strings.LastIndexByte(line, ' '); at > 0 && line[0] != '#' {
				s.nodes[n][line[:at]], _ = strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
			}
		}
	}
	return s
}

func (r *run) takeSample(i int) error {
	s := r.scrape()
	s.written, s.live = r.written.Load(), r.live.Load()
	var heap int64
	for _, admin := range r.admins {
		heap = max(heap, liveHeap(admin))
	}
	brief, err := r.db.In("app").Count(r.ctx, client.Prefix([]byte("brief/")))
	if err != nil {
		return err
	}
	topology, err := r.db.Admin().Topology(r.ctx, "default")
	if err != nil {
		return err
	}
	var reported int64
	for _, p := range topology.Partitions {
		reported += p.Keys
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	ago := func(periods int) (old sample) {
		if at := i - periods*samplesPerPeriod; at >= 0 {
			old = r.samples[at]
		}
		return old
	}
	// The retention requires the state of a period ago, and every write since then.
	retained := int64(*keys)*smallBytes + ago(1).live + s.written - ago(1).written
	s.own = map[string]float64{
		"series": float64(max(len(s.nodes[0]), len(s.nodes[1]), len(s.nodes[2]))),
		"brief":  float64(brief),
		"bytes":  s.get(`kvd_keyspace_used_bytes{keyspace="default"}`) / float64(retained),
		"keys":   float64(reported) / float64(*keys+1),
		"watch":  r.watchAge().Seconds(),
		"heap":   float64(heap),
	}
	if slices.Sort(r.latencies); len(r.latencies) > 0 {
		s.own["latency"] = 1000 * r.latencies[len(r.latencies)*99/100].Seconds()
	}
	r.samples, r.latencies = append(r.samples, *s), nil
	return nil
}

// judge compares the last sixth of the run with the third, and returns the figures that are out of bounds.
func (r *run) judge() (outside []figure) {
	n := len(r.samples)
	for _, f := range figures {
		early, late := f.mean(r.samples[n*2/6:n*3/6]), f.mean(r.samples[n*5/6:])
		r.Logf("%-40s %9.2f, then %9.2f", f.title, early, late)
		if f.slack != 0 && late > 1.25*early+f.slack || f.most != 0 && (late < f.least || late > f.most) || math.IsNaN(late) {
			outside = append(outside, f)
		}
	}
	return outside
}

// checkAlerts has promtool evaluate the shipped rules on samples, as if they were a minute apart.
func (r *run) checkAlerts(promtool string, samples []sample) {
	rules, err := filepath.Abs("../../../docs/monitoring/alerts.yml")
	r.must(err)
	series := map[string][]string{}
	for i, s := range samples {
		for n, metrics := range s.nodes {
			metrics["up"] = float64(min(len(metrics), 1))
			for full, v := range metrics {
				name, labels, _ := strings.Cut(strings.TrimSuffix(full, "}"), "{")
				full = fmt.Sprintf(`%s{job="kvd",instance="node%d",%s}`, name, n, labels)
				if series[full] == nil {
					series[full] = slices.Repeat([]string{"stale"}, len(samples))
				}
				series[full][i] = strconv.FormatFloat(v, 'f', -1, 64)
			}
		}
	}
	text := fmt.Appendf(nil, "rule_files: [%q]\ntests:\n- interval: 1m\n  input_series:\n", rules)
	for full, values := range series {
		text = fmt.Appendf(text, "  - {series: %q, values: %q}\n", full, strings.Join(values, " "))
	}
	text = fmt.Appendf(text, "  promql_expr_test:\n  - {expr: 'max_over_time(ALERTS{alertstate=\"firing\"}[1d])', eval_time: %dm, exp_samples: []}\n", len(samples)-1)
	file := filepath.Join(r.cluster.Dir, "alerts.yml")
	r.must(os.WriteFile(file, text, 0o644))
	if result := cluster.Run(r, nil, promtool, "test", "rules", file); result.Code != 0 {
		r.Errorf("alerts have fired: %v", result)
	}
}
