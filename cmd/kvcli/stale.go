package main

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
)

// coreTimeout bounds a request that has a stale answer to fall back on. It leaves a core whose
// majority is reachable four seconds for an election.
const coreTimeout = 6 * time.Second

// withCoreTimeout applies coreTimeout, unless a --timeout above the default asks to wait longer.
func withCoreTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok && time.Until(end) > timeoutDefault {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, coreTimeout)
}

// staleFields say whether an answer is stale, and its age if that is known.
func staleFields(stale bool, age time.Duration) output.Record {
	known := &age
	if !stale || age == 0 {
		known = nil
	}
	return output.Record{{Name: "stale", Value: stale}, {Name: "stale_age", Value: known}}
}

// markStale adds staleFields to a row of a list. A table only has room for them when they matter.
func (c *invocation) markStale(row output.Record, stale bool, age time.Duration) output.Record {
	if !stale && c.format == output.Table {
		return row
	}
	return append(row, staleFields(stale, age)...)
}
