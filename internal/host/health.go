package host

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// loopStuckAfter is how long a loop may go without an iteration before it counts as stuck. A loop
// never waits for a disk, and this exceeds the longest grace period for a node with starved CPUs
// (L87).
const loopStuckAfter = 5 * time.Second

// Alive returns an error if the process should be restarted, because the node has failed or an
// event loop is stuck.
func (h *Host) Alive() error {
	select {
	case <-h.failed:
		return h.failure
	default:
	}
	r := h.running.Load()
	if r == nil {
		return nil
	}
	for _, l := range r.loops {
		if since := time.Duration(r.clock.Now() - kv.Instant(l.published.iteratedAt.Load())); since > loopStuckAfter {
			return kv.Errorf(kv.Internal, "event loop %d has been stuck for %s", l.index, since.Round(time.Millisecond))
		}
	}
	return nil
}

// Ready returns nil if this node can serve clients and another node may be stopped. Otherwise the
// error says what the node is waiting for.
func (h *Host) Ready() error {
	if err := h.Alive(); err != nil {
		return err
	}
	r := h.running.Load()
	switch {
	case r == nil:
		return h.errNotStarted()
	case h.draining.Load():
		return errStopping
	case r.disk.health.full.Load(), r.applier.waiting.Load() > 0 && kv.KindOf(r.engine.Health()) == kv.DiskFull:
		return r.diskFull(h.options.Data)
	}
	return h.notReady()
}
