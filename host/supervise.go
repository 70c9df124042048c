package host

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/identity"
	"github.com/kvd-db/kvd/kv"
)

// alarmTimeout is how long a node tries to raise its alarm before it exits. It covers an election
// of the core on busy machines, and every later start tries again.
const alarmTimeout = 10 * time.Second

// supervise runs the node's background tasks until ctx is done. If the data directory turns out to
// be an old copy, supervise restarts the node within the process, because a start is the only time
// at which no replica is being created or split (rule L96).
func (h *Host) supervise(ctx context.Context, r *running) {
	for {
		if h.runTasks(ctx, r); ctx.Err() != nil {
			return
		}
		h.running.Store(nil)
		h.readiness.waits.Store(nil)
		err := r.stop(h.abandoned)
		if err = cmp.Or(h.refuseContradicted(ctx), err); err == nil {
			r, err = h.startNode(ctx)
		}
		if err != nil {
			if ctx.Err() == nil || kv.KindOf(err) != kv.Canceled {
				h.fail(err)
			}
			return
		}
		h.running.Store(r)
	}
}

// runTasks runs the background tasks until ctx is done or the node must halt.
func (h *Host) runTasks(ctx context.Context, r *running) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, task := range []func(context.Context, *running){
		h.reclaimSpace, h.watchRoom, h.watchBacklogs, h.findMissingPeers, h.registerAddress, h.watchReadiness, h.checks.watch, h.continuity.announce,
		h.watchDirectory, h.watchPeers, h.keepNames,
	} {
		tasks.Go(func() { task(ctx, r) })
	}
	tasks.Go(func() { h.continuity.persist(ctx) })
	tasks.Go(func() { h.metrics.requests.trend.Run(ctx, func() int64 { return diskBytes(r) }) })
	select {
	case <-ctx.Done():
	case <-h.continuity.halt:
	}
}

// watchDirectory stops the node if its data directory or one of its files is taken away (rule S8).
// Otherwise it would acknowledge writes that the next start cannot find.
func (h *Host) watchDirectory(ctx context.Context, r *running) {
	const checkEvery = time.Second
	for writes := uint64(0); r.disk.lull.wait(ctx.Done(), checkEvery); {
		before := writes
		writes = r.disk.lull.writes.Load()
		if err := r.checkFiles(writes == before); err != nil {
			h.fail(err)
			return
		}
	}
}

// refuseContradicted returns an error if the data directory may hold writes that the cluster has
// lost. It first makes that finding durable and raises the cluster's alarm (rule L98).
func (h *Host) refuseContradicted(ctx context.Context) error {
	why := h.continuity.contradiction()
	if why == "" {
		return nil
	}
	if err := h.dir.Witness.Save(); err != nil {
		h.options.Log.Error("failed to record that this node contradicts the cluster; do not start it again", "error", err)
	}
	if err := h.raiseAlarm(ctx, why); err != nil {
		h.options.Log.Warn("failed to raise the cluster's alarm; the next start tries again", "error", err)
	}
	return kv.Errorf(kv.Denied, "the cluster may have lost acknowledged writes that only the data directory %s still holds: %s; node %d stays stopped so that they are kept; see docs/operate/recovery.md",
		h.dir.Path(), why, h.dir.Current().Node)
}

// raiseAlarm reports a contradiction to the core through any other node.
func (h *Host) raiseAlarm(ctx context.Context, why string) error {
	ctx, cancel := context.WithTimeout(identity.Expect(ctx, h), alarmTimeout)
	defer cancel()
	join := h.bootstrap.joinRequest()
	join.Contradiction = why
	others := slices.DeleteFunc(slices.Concat(h.bootstrap.join, h.bootstrap.unlistedPeers()), func(a string) bool { return a == h.address })
	var err error = kv.Errorf(kv.Unavailable, "no other node can be asked")
	for i := 0; len(others) > 0 && h.options.Admin != nil && sleep(ctx, retryEvery); i++ {
		one, cancel := context.WithTimeout(ctx, 2*peerCallTimeout)
		_, err = h.options.Admin(one, others[i%len(others)], &kv.AdminRequest{Join: join})
		cancel()
		if !slices.Contains(retryElsewhere, kv.KindOf(err)) {
			break
		}
	}
	if err == nil && h.Version() < kv.VersionIdentities {
		return kv.Errorf(kv.Unavailable, "a cluster below version %d ignores the alarm", kv.VersionIdentities)
	}
	return err
}
