package index

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/kv"
)

// TestSweepsThatFailAreToldOnce until one succeeds, or something else is wrong.
func TestSweepsThatFailAreToldOnce(t *testing.T) {
	var told strings.Builder
	x := &shard{log: hclog.New(&hclog.LoggerOptions{Output: &told})}
	full, away := kv.Errorf(kv.DiskFull, "full"), kv.Errorf(kv.Unavailable, "away")
	for _, err := range []*kv.Error{full, full, full, away, away, nil, away, nil, nil} {
		x.report(err)
	}
	if n := strings.Count(told.String(), "\n"); n != 3 {
		t.Errorf("%d lines, not 3:\n%s", n, told.String())
	}
}
