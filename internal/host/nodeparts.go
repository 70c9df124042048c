package host

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/logging"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/resource/cadence"
	"github.com/kvd-db/kvd/internal/resource/sizing"
	"github.com/kvd-db/kvd/internal/transport/route"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// nodeParts implements lifecycle.Node.
type nodeParts struct {
	host    *Host
	opening *opening // from OpenLog until Start has succeeded; only the starting task uses it
	started *running // the latest node that has started; guarded by life.mu
}

// opening holds the parts of a node that has not started yet.
type opening struct {
	log                   *wal.Log
	engine                *mvcc.Engine
	clock                 *Clock
	logFiles, engineFiles *datadir.Inventory
	boot                  node.Boot
	scanErr               error // of boot.System
}

var errStopScan = kv.Errorf(kv.Canceled, "enough")

func (n *nodeParts) OpenLog(t lifecycle.Task) (end uint64, err error) {
	defer t.(task).yield()()
	o := &opening{logFiles: new(datadir.Inventory), engineFiles: new(datadir.Inventory)}
	if o.log, o.boot.Log, err = n.host.openLog(o.logFiles); err != nil {
		return 0, err
	}
	n.opening = o
	return o.log.Stats().Durable, nil
}

func (n *nodeParts) OpenEngine(t lifecycle.Task, rolledBack bool) (_ map[kv.PartitionID]kv.ReplicaID, err error) {
	defer t.(task).yield()()
	h, o := n.host, n.opening
	if rolledBack {
		if err := h.readiness.markNew(h.dir); err != nil {
			return nil, err
		}
	}
	o.clock = NewClock()
	engine, err := mvcc.Open(mvcc.Options{
		Dir:             h.dir.File(datadir.StateDirName),
		CacheBytes:      h.options.Storage.CacheBytes,
		MemTableBytes:   int(h.options.Storage.MemTableBytes),
		FilesMax:        sizing.EngineFiles(filesMax(), h.options.Storage.CacheBytes),
		Pace:            paceEngine(h.pacing),
		CompactionBytes: h.compactionBytes(),
		Track:           o.engineFiles.Track,
		GrowMemTables:   h.options.Storage.GrowMemTables,
		GrowBlockCache:  h.options.Storage.GrowBlockCache,
		Logger:          logging.Engine{To: h.options.Log.Named("engine"), Fail: h.fail},
		Waits:           func(forSpace bool) { logEngineWait(h.options.Log, h.options.Data, forSpace) },
	})
	if err != nil {
		return nil, err
	}
	o.engine = engine
	o.boot.System = o.scanSystem
	if o.boot.Replicas, err = engine.Replicas(); err != nil {
		return nil, err
	}
	return o.boot.Held(), nil
}

func (o *opening) scanSystem(yield func(string, []byte) bool) {
	o.scanErr = o.engine.SystemScan("", func(key string, value []byte) error {
		if !yield(key, value) {
			return errStopScan
		}
		return nil
	})
	if errors.Is(o.scanErr, errStopScan) {
		o.scanErr = nil
	}
}

func (n *nodeParts) Start(t lifecycle.Task, id node.Identity, outdated map[kv.PartitionID]kv.ReplicaID) error {
	n.opening.boot.Outdated = outdated
	resume := t.(task).yield()
	r, err := n.host.assemble(n.opening, id)
	resume()
	if err != nil {
		return err
	}
	n.opening = nil
	n.started = r
	n.host.running.Store(r)
	return nil
}

func (n *nodeParts) Stop(t lifecycle.Task) error {
	h, o, r := n.host, n.opening, n.host.running.Swap(nil)
	n.opening = nil
	defer t.(task).yield()()
	switch {
	case r != nil:
		h.readiness.waits.Store(nil)
		return r.stop(h.abandoned)
	case o == nil:
		return nil
	case o.engine == nil:
		return o.log.Close()
	}
	return cmp.Or(o.engine.Abandon(), o.log.Close())
}

func (n *nodeParts) Run(t lifecycle.Task) {
	h, r, ctx := n.host, n.started, t.(task).ctx
	defer t.(task).yield()()
	var group sync.WaitGroup
	for _, work := range []func(context.Context, *running){
		h.reclaimSpace, h.watchRoom, h.watchBacklogs, h.watchReadiness, h.checks.watch, h.announceProgress,
		h.watchDirectory, h.keepNames,
	} {
		group.Go(func() { work(ctx, r) })
	}
	group.Go(func() { h.metrics.requests.trend.Run(ctx, func() int64 { return diskBytes(r) }) })
	group.Wait()
}

func (n *nodeParts) AskCore(t lifecycle.Task, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	r := n.started
	defer t.(task).yield()()
	return n.host.askCore(t.(task).ctx, r, req)
}

func (n *nodeParts) CoreSilence() (silence time.Duration, ever bool) {
	at := n.started.coreAnswered()
	return time.Duration(n.started.clock.Now() - at), at != 0
}

func (n *nodeParts) Votes() bool { return n.started.clock.Now() > n.started.votesFrom }

func (n *nodeParts) Accepted(id kv.NodeID) uint64 { return n.started.receiver.Incarnation(id) }

func (n *nodeParts) Links() (links []lifecycle.Link) {
	peers := n.started.peers.All()
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		s := peers[id].State()
		links = append(links, lifecycle.Link{Node: id, Address: s.Address, Up: s.Up, Direct: s.Via == route.Direct})
	}
	return links
}

// announceProgress reports the progress of this node's log to its peers until ctx is done.
func (h *Host) announceProgress(ctx context.Context, r *running) {
	for idle := lifecycle.ProgressEvery; cadence.WaitFor(ctx.Done(), r.disk.advanced, lifecycle.ProgressEvery, idle); {
		var m node.Message
		end, serves := r.disk.log.Stats().Durable, false
		h.decide(func(p *lifecycle.Process) { m.Progress, serves = p.Progress(end) })
		if serves {
			idle = r.disk.lull.longest()
		}
		for _, x := range r.peers.All() {
			if m.Progress != nil && x.State().Up {
				r.peers.Send(x, &m)
				r.peers.Flush(x)
			}
		}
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
