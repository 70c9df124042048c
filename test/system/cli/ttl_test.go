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

// TestKeepTTLOfABatch checks that the requests of a transaction do not grow with the TTLs that it keeps.
func TestKeepTTLOfABatch(t *testing.T) {
	t.Parallel()
	const keys = 4000
	c := cluster.Start(t, 1)
	db := c.Client(t)
	var exports []string
	for _, option := range []client.WriteOption{client.WithTTL(time.Hour), client.KeepTTL()} {
		done, err := db.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
			for i := range keys {
				tx.Put(fmt.Append(nil, i), nil, option)
			}
			return nil
		})
		if err != nil || done.Stats.RPCs > keys/100 {
			t.Fatalf("the commit took %d requests: %v", done.Stats.RPCs, err)
		}
		exports = append(exports, c.MustCLI(t, "export", "--jsonl"))
	}
	if n := strings.Count(exports[1], "kvd_expires"); n != keys || exports[0] != exports[1] {
		t.Errorf("%d keys expire, or their times have changed", n)
	}
}
