package backup

import (
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// answer has the fields of an HTTP response that show whether and when a write was applied.
type answer struct {
	Timestamp string
	Committed bool
	Error     struct {
		AppliedAt string `json:"applied_at"`
	}
}

// askHTTP repeats an HTTP request until its outcome is known. key is its idempotency key, unless it is empty.
func askHTTP(t *testing.T, c *cluster.Cluster, method, path, key, body string) (got answer) {
	t.Helper()
	direct := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	c.Eventually(t, method+" "+path, func() error {
		q, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Target()+path, strings.NewReader(body))
		must(t, err)
		if key != "" {
			q.Header.Set("Idempotency-Key", key)
		}
		a, err := direct.Do(q)
		if err != nil {
			return err
		}
		defer a.Body.Close()
		got = answer{}
		must(t, json.NewDecoder(a.Body).Decode(&got))
		if a.StatusCode >= http.StatusInternalServerError && got.Error.AppliedAt == "" {
			return errors.New(a.Status)
		}
		return nil
	})
	return got
}

// A cluster moves twice by backup and restore. Clients then repeat their writes, and ask for an outcome.
func TestPaymentIsAppliedOnceAcrossRestores(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	pay := func(key string) answer {
		return askHTTP(t, c, http.MethodPost, "/v1/default/counters/"+key+"?delta=100", key, "")
	}
	put := func() answer { return askHTTP(t, c, http.MethodPut, "/v1/default/keys/order", "order", "placed") }
	first, second, order := pay("payment-1").Timestamp, pay("payment-2").Timestamp, put().Timestamp
	if first == "" || second == "" || order == "" {
		t.Fatal("a write has no timestamp")
	}
	for range 2 {
		saved := filepath.Join(t.TempDir(), "saved")
		c.MustCLI(t, "backup", saved)
		c.KillAll(t)
		c = cluster.Start(t, 1)
		c.MustCLI(t, "restore", saved)
		if again := put(); again.Timestamp != order {
			t.Errorf("the order was placed at %s, but its repetition returns %+v", order, again)
		}
		if again := pay("payment-1"); again.Error.AppliedAt != first { // the sum of that time is not restored
			t.Errorf("the payment was made at %s, but its repetition returns %+v", first, again)
		}
		if sum := strings.TrimSpace(c.MustCLI(t, "get", "payment-1", "-o", "raw")); sum != "100" {
			t.Errorf("the sum is %s", sum)
		}
		outcome := askHTTP(t, c, http.MethodPost, "/v1/_outcome", "", `{"idempotency_key": "payment-2"}`)
		if !outcome.Committed || outcome.Timestamp != second {
			t.Errorf("the payment was made at %s, but its outcome is %+v", second, outcome)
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
	if _, err := db.Admin().Topology(t.Context(), kv.KeyspaceExpiry); records != 4 || kv.KindOf(err) != kv.NotFound {
		t.Errorf("%d records expire in an hour, and the lookup of the index returns %v", records, err)
	}
}
