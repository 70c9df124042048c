package arch

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

// TestChartStandsAlone checks the chart's copies of the monitoring files. Links would break when
// the chart's directory is copied into another repository.
func TestChartStandsAlone(t *testing.T) {
	chart, err := os.OpenRoot("../../../packaging/helm/kvd") // refuses links that leave the directory
	if err != nil {
		t.Fatal(err)
	}
	defer chart.Close()
	for _, name := range []string{"alerts.yml", "dashboard.json"} {
		got, copyErr := chart.ReadFile(name)
		want, err := os.ReadFile("../../../docs/monitoring/" + name)
		if err := errors.Join(copyErr, err); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("the chart's %s differs from the one in docs/monitoring: run make generate", name)
		}
	}
}
