package cli

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/internal/cli/output"
)

// coreTimeout limits a request that can fall back on a stale response. It allows four seconds for
// an election in a core whose majority is reachable.
const coreTimeout = 6 * time.Second

// withCoreTimeout applies coreTimeout to ctx, unless the user raised --timeout above its default.
func withCoreTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok && time.Until(end) > timeoutDefault {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, coreTimeout)
}

// staleFields returns the fields that show whether a response is stale, and its age if known.
func staleFields(stale bool, age time.Duration) output.Record {
	known := &age
	if !stale || age == 0 {
		known = nil
	}
	return output.Record{{Name: "stale", Value: stale}, {Name: "stale_age", Value: known}}
}

// markStale appends staleFields to a row. To save space, a table gets them only if the row is
// stale.
func (c *invocation) markStale(row output.Record, stale bool, age time.Duration) output.Record {
	if !stale && c.format == output.Table {
		return row
	}
	return append(row, staleFields(stale, age)...)
}
