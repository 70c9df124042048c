package etcdapi

import (
	"context"
	"time"
)

// pageTimeout is the timeout of consecutive requests for changes. It follows the duration of the
// previous request, whether that succeeded or not. With a fixed timeout, a page that takes longer on a
// slow disk or a busy node would be requested and abandoned for ever.
type pageTimeout struct {
	least time.Duration
	began time.Time
	took  time.Duration // by the previous request
}

// pageTimeoutMax keeps a long suspension of the process from disabling the timeout.
const pageTimeoutMax = 5 * time.Minute

// begin returns the context of the next request. The caller must call end when that has returned.
func (t *pageTimeout) begin(ctx context.Context) (context.Context, context.CancelFunc) {
	t.began = time.Now()
	return context.WithTimeout(ctx, min(max(t.least, t.took*3/2), pageTimeoutMax))
}

func (t *pageTimeout) end() { t.took = time.Since(t.began) }
