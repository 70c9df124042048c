package daemon

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/host"
	"github.com/kvd-db/kvd/internal/resource/cgroup"
	"github.com/kvd-db/kvd/kv"
)

// groupCheckEvery is the interval at which the cgroup's memory limit is read. Resizing a pod or a
// unit is rare, and an idle node should stay idle.
const groupCheckEvery = 10 * time.Second

// groupLimit follows the memory limit of a cgroup that is resized while the node runs. Only the
// garbage collector can adapt. The engine cannot resize its cache, and a smaller budget could reject
// the log entries of other nodes.
type groupLimit struct {
	config  *config
	log     hclog.Logger
	current atomic.Int64 // 0 without a limit
}

// followGroupLimit follows the cgroup's limit until stop is called, unless a setting overrides it.
func followGroupLimit(c *config, h *host.Host, log hclog.Logger) (stop func()) {
	if c.memorySource != "default" && c.memorySource != fromGroup && c.memorySource != fromParent {
		return func() {}
	}
	g, own := &groupLimit{config: c, log: log}, cgroup.Self()
	g.current.Store(c.memoryLimit)
	h.AddCheck(g.problems)
	return every(groupCheckEvery, nil, func() { g.observe(own.Memory()) })
}

func (g *groupLimit) observe(limit int64) {
	if limit == g.current.Load() {
		return
	}
	g.current.Store(limit)
	limitCollector(g.config, limit)
	g.log.Warn("the cgroup's memory limit changed; the caches and the budget keep their sizes until a restart", memoryLimit, kv.FormatBytes(limit))
}

func (g *groupLimit) problems() []kv.Problem {
	now, planned := g.current.Load(), g.config.memoryLimit
	if now == 0 || planned > 0 && now >= planned {
		return nil
	}
	return []kv.Problem{{Sort: kv.SortAdvice, Text: fmt.Sprintf(
		"its memory limit was lowered to %s, so it may run out of memory; restart it to resize its caches and its budget", kv.FormatBytes(now))}}
}
