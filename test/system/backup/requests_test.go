package backup

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// post sends an HTTP request, with an idempotency key unless that is empty, and returns the response's fields.
func post(t *testing.T, c *cluster.Cluster, path, key, body string) (fields map[string]any) {
	t.Helper()
	direct := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	c.Eventually(t, "POST "+path, func() error {
		q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+c.Target()+path, strings.NewReader(body))
		must(t, err)
		if key != "" {
			q.Header.Set("Idempotency-Key", key)
		}
		a, err := direct.Do(q)
		if err != nil {
			return err
		}
		defer a.Body.Close()
		fields = nil
		if err = json.NewDecoder(a.Body).Decode(&fields); a.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %v", a.Status, fields)
		}
		return err
	})
	return fields
}

// A cluster moves twice by backup and restore. Clients then repeat a payment, and ask for the outcome of another.
func TestPaymentIsAppliedOnceAcrossRestores(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	pay := func(key string) any {
		return post(t, c, "/v1/default/counters/"+key+"?delta=100", key, "")["timestamp"]
	}
	first, second := pay("payment-1"), pay("payment-2")
	if first == nil || second == nil {
		t.Fatal("a payment has no timestamp")
	}
	for range 2 {
		saved := filepath.Join(t.TempDir(), "saved")
		c.MustCLI(t, "backup", saved)
		c.KillAll(t)
		c = cluster.Start(t, 1)
		c.MustCLI(t, "restore", saved)
		if again := pay("payment-1"); again != first {
			t.Errorf("the payment was made at %v, and its repetition at %v", first, again)
		}
		if sum := strings.TrimSpace(c.MustCLI(t, "get", "payment-1", "-o", "raw")); sum != "100" {
			t.Errorf("the sum is %s", sum)
		}
		outcome := post(t, c, "/v1/_outcome", "", `{"idempotency_key": "payment-2"}`)
		if outcome["committed"] != true || outcome["timestamp"] != second {
			t.Errorf("the payment was made at %v, but its outcome is %v", second, outcome)
		}
	}

	// A record has its own lifetime, so that a write needs no partition of an index.
	pay("payment-3")
	db, records := c.Client(t), 0
	for p, err := range db.In(kv.KeyspaceRequests).Scan(t.Context(), client.All(), client.WithExpiry()) {
		must(t, err)
		if time.Until(p.Expires).Round(time.Hour) == time.Hour && len(p.Value) > 0 {
			records++
		}
	}
	if _, err := db.Admin().Topology(t.Context(), kv.KeyspaceExpiry); records != 3 || kv.KindOf(err) != kv.NotFound {
		t.Errorf("%d records expire in an hour, and the lookup of the index returns %v", records, err)
	}
}
