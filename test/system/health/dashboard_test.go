package health

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestDashboardShowsOneCluster evaluates every query. It must find the selected cluster, and must
// find nothing if any one variable selects another.
func TestDashboardShowsOneCluster(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool, which comes with Prometheus, is not on the PATH")
	}
	text, err := os.ReadFile("../../../docs/monitoring/dashboard.json")
	check(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	check(t, json.Unmarshal(text, &dashboard))
	type object = map[string]any
	var tests []object
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			var series, queries []object
			for _, metric := range regexp.MustCompile(`\w+\{`).FindAllString(target.Expr, -1) {
				labels := metric + `job="a",namespace="a",cluster="a",app_kubernetes_io_name="a",le="+Inf",instance=`
				series = append(series, object{"series": labels + `"node"}`, "values": "1+1x5"})
				if !strings.HasPrefix(metric, "kvd_") {
					series = append(series, object{"series": labels + `"another program"}`, "values": "1+1x5"})
				}
			}
			for other, want := range map[string]int{"": 1, "job": 0, "namespace": 0, "cluster": 0, "name": 0} {
				values := map[string]string{"__rate_interval": "5m", "job": "a", "namespace": "a", "cluster": "a", "name": "a"}
				values[other] = "b"
				expr := fmt.Sprintf("count(%s) or vector(0)", os.Expand(target.Expr, func(name string) string { return values[name] }))
				queries = append(queries, object{"expr": expr, "eval_time": "5m", "exp_samples": []object{{"labels": "{}", "value": want}}})
			}
			tests = append(tests, object{"interval": "1m", "input_series": series, "promql_expr_test": queries})
		}
	}
	text, err = json.Marshal(object{"tests": tests})
	check(t, err)
	file := filepath.Join(t.TempDir(), "tests.json")
	check(t, os.WriteFile(file, text, 0o600))
	if r := cluster.Run(t, nil, promtool, "test", "rules", file); r.Code != 0 || len(tests) == 0 {
		t.Errorf("%d queries: %v", len(tests), r)
	}
}
