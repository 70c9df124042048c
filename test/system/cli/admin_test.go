package cli

import (
	"net/http"
	"testing"

	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestAdminPortChecksTheHostName sends every request to the node's address, and varies only the
// Host header, as a browser does after DNS rebinding.
func TestAdminPortChecksTheHostName(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	for path, public := range map[string]bool{
		"/livez": true, "/readyz": true, "/metrics": true,
		"/": false, "/console/overview.json": false, "/debug/pprof/": false, "/debug/pprof/heap": false,
		"/debug/pprof/cmdline": false, "/debug/pprof/symbol": false, "/debug/pprof/trace?seconds=0.01": false,
	} {
		for name, own := range map[string]bool{c.Nodes[0].Admin: true, "LOCALHOST.:1": true, "other.example": false, "localhost.example:80": false} {
			q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.Nodes[0].Admin+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			q.Host = name
			r, err := http.DefaultClient.Do(q)
			if err != nil {
				t.Fatal(err)
			}
			_ = r.Body.Close()
			if refused := r.StatusCode == http.StatusForbidden; refused == (public || own) || r.StatusCode == http.StatusNotFound {
				t.Errorf("%s under the name %s: %s", path, name, r.Status)
			}
		}
	}
}
