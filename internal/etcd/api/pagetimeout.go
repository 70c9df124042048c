package api

import (
	"context"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// pageTimeout is the timeout of one reader's consecutive requests for changes. It follows the duration of
// the previous request. With a fixed timeout, a page that takes longer on a slow disk or a busy node would
// be requested and abandoned for ever.
type pageTimeout struct {
	began time.Time
	took  time.Duration // by the last request that succeeded, or the longest that has failed since
}

// pageTimeoutMax bounds how long a lost request can stall its watchers after an outage.
const pageTimeoutMax = time.Minute

// begin returns the context of the next request. The caller must call end when that has returned.
func (t *pageTimeout) begin(ctx context.Context, least time.Duration) (context.Context, context.CancelFunc) {
	t.began = time.Now()
	return context.WithTimeout(ctx, min(max(least, t.took*3/2), pageTimeoutMax))
}

func (t *pageTimeout) end(err *kv.Error) {
	if took := time.Since(t.began); err == nil || took > t.took {
		t.took = took
	}
}
