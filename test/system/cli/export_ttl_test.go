package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestExportBesideManyTTLs checks that a small export stays the same when it stops reading the whole index.
func TestExportBesideManyTTLs(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 1)
	c.MustCLI(t, "keyspace", "create", "sessions")
	c.MustCLI(t, "put", "lasting", "1")
	c.MustCLI(t, "put", "expiring", "2", "--ttl", "1h")
	want := c.MustCLI(t, "export", "--jsonl")
	_, err := c.Client(t).In("sessions").Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		for i := range 2000 {
			tx.Put(fmt.Append(nil, i), nil, client.WithTTL(time.Hour))
		}
		return nil
	})
	if got := c.MustCLI(t, "export", "--jsonl"); err != nil || got != want || strings.Count(got, "expires") != 1 {
		t.Errorf("the export is %q, and was %q: %v", got, want, err)
	}
}
