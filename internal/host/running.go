package host

import (
	"cmp"
	"context"
	cryptorand "crypto/rand"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/internal/durable"
	"github.com/kvd-db/kvd/internal/host/datadir"
	"github.com/kvd-db/kvd/internal/host/link"
	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/recovery/witness"
	"github.com/kvd-db/kvd/internal/resource/pace"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// running holds the components of a started node.
type running struct {
	loops     loops
	engine    *mvcc.Engine
	pacing    *pace.Controller
	disk      *disk
	applier   *applier
	readers   *readers
	peers     *link.Peers
	receiver  *link.Receiver
	snapshots *snapshots
	clock     *Clock
	info      atomic.Pointer[kv.NodeInfo] // this node's registry entry
	votesFrom kv.Instant                  // after a restart, the node does not vote before this time (L6)
	ended     chan struct{}               // closed when all loops have exited
	calls     *admitter                   // for the calls of gRPC and HTTP
	admitters sync.WaitGroup
	use       atomic.Pointer[diskUse] // nil if unknown
	backlogs  atomic.Pointer[node.Backlogs]
	sizing    chan struct{} // semaphore that allows one engine size query at a time

	checkFiles      func(idle bool) error // fails once a file that the next start needs is gone
	backlogBytesMax int64                 // limit on the disk backlog; equals Limits.RequestBytesMax
}

func (h *Host) openLog(files *datadir.Inventory) (*wal.Log, *wal.Recovered, error) {
	dir := h.dir.File(datadir.LogDirName)
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, kv.Errorf(kv.Internal, "cannot create the log directory %s: %v", dir, err)
	}
	s := h.dir.Current()
	o := wal.Options{
		FS:           files.LogFS(dir),
		Dir:          dir,
		StoreID:      s.StoreID,
		SegmentBytes: int(h.options.Storage.LogSegmentBytes),
		SpareBytes:   h.options.Storage.ReserveBytes,
		Run:          func() uint64 { return h.dir.Current().Incarnation }, // incremented before the first write
	}
	open := wal.Create // datadir.Open has already rejected a lost log
	if found, err := wal.Exists(o.FS, dir); err != nil {
		return nil, nil, kv.Errorf(kv.Internal, "cannot read the log directory %s: %v", dir, err)
	} else if found {
		open = wal.Open
	}
	log, recovered, err := open(o)
	if err != nil {
		return nil, nil, err
	}
	logRecovered(h.options.Log, recovered)
	if recovered.Missing > 0 {
		h.options.Log.Error(
			"the newest part of the log is missing; replicas that may have lost data stay stopped and are rebuilt from other nodes. "+
				"If it is missing on all nodes, for example after a restore from incomplete copies, stop all nodes, remove this file and the file \"witness\" from each and restart them; the most recent writes are then lost",
			"records", recovered.Missing, "file", filepath.Join(dir, wal.EndName))
	}
	return log, recovered, nil
}

// logRecovered logs the corruption and the torn write, if any, that log recovery found.
func logRecovered(logger hclog.Logger, r *wal.Recovered) {
	for _, d := range r.Damage {
		logger.Error("the log is damaged", "damage", d)
	}
	if t := r.Torn; t != (wal.Position{}) {
		logger.Info("removed an incomplete write at the end of the log, which a crash can explain",
			"segment", t.Segment, "offset", t.Offset, "bytes", t.Len,
			"copy", cmp.Or(r.TornCopy, "none, because the disk is full"))
	}
}

// logEngineWait logs that the engine is blocked on a full disk, which can keep a node from
// starting, or that it has resumed.
func logEngineWait(log hclog.Logger, dir string, forSpace bool) {
	if forSpace {
		log.Error("disk full; the storage engine is waiting for free space", "data", dir)
		return
	}
	log.Info("disk space available again; the storage engine has resumed", "data", dir)
}

// assemble creates the loops and the components around them, and starts them all.
func (h *Host) assemble(o *opening, id node.Identity) (*running, error) {
	r := &running{
		engine:          o.engine,
		pacing:          h.pacing,
		clock:           o.clock,
		ended:           make(chan struct{}),
		sizing:          make(chan struct{}, 1),
		backlogBytesMax: h.options.Limits.RequestBytesMax,
	}
	inPlace, logFiles, engineFiles := h.dir.PlaceCheck(), o.logFiles, o.engineFiles
	r.checkFiles = func(idle bool) error {
		if idle {
			return cmp.Or(inPlace(), logFiles.CheckFew(), engineFiles.CheckFew())
		}
		return cmp.Or(inPlace(), logFiles.Check(), engineFiles.Check())
	}
	r.disk = &disk{
		log:     o.log,
		pacing:  h.pacing,
		fail:    h.fail,
		logger:  h.options.Log.Named("disk"),
		metrics: &h.metrics.disk,
	}
	r.disk.lull.portless = h.options.portless()
	if err := h.makeLoops(r, o, id); err != nil {
		return nil, err
	}
	h.connectParts(r, h.handshakeSource(h.dir.Current()))
	if err := startDisk(r.disk, h.dir.File(datadir.ProbeName)); err != nil {
		return nil, err
	}
	startApplier(r.applier, len(r.loops))
	startReaders(r.readers)
	startSnapshots(r.snapshots)
	for _, l := range r.loops {
		// The clock has run since before recovery, whose duration Alive must not take for a stuck
		// loop.
		l.published.iteratedAt.Store(int64(r.clock.Now()))
	}
	r.calls = newAdmitter(h.options.Limits.RequestsMax, &r.loops[0].published.loopLoad, &h.metrics.requests, nil)
	r.admitters.Go(func() { r.calls.run(r.ended) })
	var loopGroup sync.WaitGroup
	for _, l := range r.loops {
		loopGroup.Go(l.run)
		r.admitters.Go(func() { l.admitter.run(r.ended) })
	}
	go func() {
		loopGroup.Wait()
		close(r.ended)
	}()
	r.peers.Connect(id.Peers)
	return r, nil
}

// handshakeSource returns a function that builds this process's current handshake.
func (h *Host) handshakeSource(s *lifecycle.Store) func() link.Handshake {
	self := link.Handshake{
		Protocol:    link.Protocol,
		Cluster:     s.Cluster,
		Node:        s.Node,
		Nonce:       s.Nonce,
		Incarnation: s.Incarnation,
		Support:     s.Support,
		Address:     h.address,
		Instance:    h.instance,
	}
	return func() link.Handshake {
		now, s := self, h.dir.Current()
		now.Oldest = uint32(s.Oldest())
		now.Incarnation = s.Incarnation
		h.dir.Witness.Use(func(w *witness.State) { now.History = w.Own })
		return now
	}
}

// makeLoops creates the event loops, each with a node.Node that recovers its share of the stored
// replicas.
func (h *Host) makeLoops(r *running, o *opening, id node.Identity) error {
	s := h.dir.Current()
	id.Loops = h.options.Loops
	coreOptions := h.options.Timing.Core
	coreOptions.NoEarlierClients = h.options.portless()
	cryptorand.Read(coreOptions.Secret[:])
	limits := &budget{loops: id.Loops, max: h.options.Limits.RequestsMax}
	for id.Loop = range id.Loops {
		n, err := node.New(r.clock.Now(), node.Config{
			Replication:     *h.options.params(s.Support),
			Leases:          h.options.ReadMode == ReadLease,
			Seed:            rand.Uint64(),
			Partition:       h.options.partitionOptions(),
			Core:            coreOptions,
			LogKeepBytes:    h.options.Storage.LogKeepBytes,
			LogSegmentBytes: h.options.Storage.LogSegmentBytes,
			EntryCacheBytes: h.options.Storage.EntryCacheBytes / int64(id.Loops),
			ReadEntry:       o.log.Read,
			DataDir:         h.options.Data,
			Retention:       h.options.Retention,
			RetainInterval:  h.options.Timing.Retain,
			Replicas:        h.options.Replicas,
		}, id, o.boot)
		if err := cmp.Or(err, o.scanErr); err != nil {
			return err
		}
		r.loops = append(r.loops, &loop{
			node:     n,
			self:     s.Node,
			inbox:    newInbox(id.Loop, limits, &h.metrics.requests),
			clock:    r.clock,
			wall:     h.options.Timing.Wall,
			logger:   h.options.Log,
			requests: requestTable{metrics: &h.metrics.requests},
			index:    id.Loop,
			support:  kv.Instant(s.Support),
			usage:    newUsage(),
			pacing:   h.pacing,
		})
		r.loops[id.Loop].inbox.engine = r.engine
		r.loops[id.Loop].usage.embedded = h.options.Embedded
	}
	if !id.Fresh {
		r.votesFrom = r.clock.Now() + kv.Instant(s.Support)
	}
	info := r.loops[0].node.Info()
	r.info.Store(&info)
	return nil
}

// connectParts creates the applier, readers, links and snapshot transfers, and connects them to the
// loops and to each other.
func (h *Host) connectParts(r *running, self func() link.Handshake) {
	log, ls := h.options.Log, r.loops
	h.connectDisk(r)
	comparer := newComparer(func(t *node.DigestTask) {
		ls.of(t.Partition()).do(func(n *node.Node, now kv.Instant) { n.DigestDone(now, t) })
	})
	h.connectApplier(r, comparer)
	r.readers = &readers{
		engine: r.engine, memory: h.memory, now: r.clock.Now, done: ls.readsDone,
		comparer: comparer, pacing: h.pacing, searching: h.checks.feeds.searching,
		reached: func(at feedPosition, written kv.Timestamp) {
			h.metrics.requests.lags.reached(at, lagBetween(written, h.Observed()), feedPageMax, stopwatch)
		},
	}
	links := link.Options{
		Self: self, Addresses: h.addresses.book, Log: log.Named("peers"),
		Dial: h.options.Network.Dial, Dialer: h.options.Network.Dialer(), Fail: h.fail,
		Lost:      func(id kv.NodeID) { ls.every(func(n *node.Node, now kv.Instant) { n.PeerLost(now, id) }) },
		Lossy:     func(to []kv.NodeID) { ls.every(func(n *node.Node, now kv.Instant) { n.LossyLinks(now, to) }) },
		RoundTrip: h.metrics.observeRoundTrip,
		Pacing:    h.pacing,
		Follow:    func(oldest uint32) error { return h.markVersions(r, node.Versions{Marked: kv.Version(oldest)}) },
	}
	h.gateLinks(&links, r)
	links.Tunnel = h.tunnelTo
	r.peers = link.NewPeers(links)
	links.Offer = r.peers.Offer
	r.receiver = link.NewReceiver(links)
	h.connectSnapshots(r, self)
	start := func(batch []*kv.Submission) { ls.submit(gatherAcross(ls, &h.metrics.requests, batch)) }
	for _, l := range ls {
		l.all = ls
		l.admitter = newAdmitter(h.options.Limits.RequestsMax, &l.published.loopLoad, &h.metrics.requests, start)
		l.executors = executors{
			disk:      r.disk,
			applier:   r.applier,
			readers:   r.readers,
			peers:     r.peers,
			snapshots: r.snapshots,
			fail:      h.fail,
			expiry:    h.options.Expiry,
		}
		l.executors.registry = func(info kv.NodeInfo, nodes []kv.NodeInfo) {
			r.info.Store(&info)
			r.peers.Connect(nodes)
			h.saveRegistry(info, nodes)
		}
		l.executors.contradict = func(why string) { h.decide(func(p *lifecycle.Process) { p.Contradict(why) }) }
		// Marking syncs the store file, for which a loop must not wait.
		l.executors.versions = func(v node.Versions) { h.group.Go(func() { _ = h.markVersions(r, v) }) }
	}
}

// connectApplier creates the applier, which reports to the loops and to the comparer.
func (h *Host) connectApplier(r *running, comparer *comparer) {
	log, ls := h.options.Log, r.loops
	applied := func(work []*node.Apply) {
		comparer.opened(work)
		ls.applied(work)
	}
	r.applier = &applier{
		engine:  r.engine,
		pacing:  h.pacing,
		applied: applied,
		fail:    h.fail,
		logger:  log.Named("engine"),
		metrics: &h.metrics.apply,
		flushed: func(f []node.Flushed) { ls.every(func(n *node.Node, now kv.Instant) { n.Flushed(now, f) }) },
		full:    func(full bool) { ls.every(func(n *node.Node, now kv.Instant) { n.EngineFull(now, full) }) },
		planned: func(t *core.PlanTask) { ls[0].do(func(n *node.Node, now kv.Instant) { n.Planned(now, t) }) },
		measureDisk: func() {
			if free, total, known := datadir.DiskSpace(h.dir.File(datadir.StateDirName)); known {
				ls.every(func(n *node.Node, now kv.Instant) {
					n.DiskSpace(now, kv.DiskSpace{Free: free, Total: total})
				})
			}
		},
		collected: func(t *node.CollectTask) {
			ls.of(t.Partition()).do(func(n *node.Node, now kv.Instant) { n.Collected(now, t) })
		},
	}
}

// connectSnapshots creates the snapshot transfers. The links must exist.
func (h *Host) connectSnapshots(r *running, self func() link.Handshake) {
	log, ls := h.options.Log, r.loops
	r.snapshots = &snapshots{
		engine:  r.engine,
		self:    self,
		limit:   newLimiter(h.options.Limits.SnapshotBytesPerSecond),
		logger:  log.Named("snapshots"),
		metrics: &h.metrics.snapshots,
		admit:   r.receiver.Admit,
		peer:    r.peers.Get,
		dial:    h.dialRouted,
		pacing:  h.pacing,
		full:    func() bool { return r.disk.health.full.Load() },
		sent: func(s node.SendSnapshot, ok bool) {
			ls.of(s.Args.Partition).do(func(n *node.Node, now kv.Instant) {
				n.SnapshotSent(now, s.Args.Partition, s.ToReplica, ok)
			})
		},
		damaged: func(p kv.PartitionID, err error) {
			ls.of(p).do(func(n *node.Node, now kv.Instant) { n.Damaged(now, p, err) })
		},
		received: func(from kv.NodeID, s *node.Snapshot) {
			ls.of(s.Partition).do(func(n *node.Node, now kv.Instant) { n.SnapshotReceived(now, from, s) })
		},
	}
}

// connectDisk connects the log writer to the loops that share it.
func (h *Host) connectDisk(r *running) {
	d, ls := r.disk, r.loops
	d.stored = ls.stored
	d.low = node.NewLowWater(len(ls))
	d.report = func(full bool) {
		ls.every(func(n *node.Node, now kv.Instant) {
			n.DiskFull(now, full)
			n.DiskSlow(now, full)
		})
	}
	dir := h.dir.File(datadir.LogDirName)
	d.grew = func(segment uint64) {
		free, _, known := datadir.DiskSpace(dir)
		ls.every(func(n *node.Node, now kv.Instant) {
			n.LogGrew(now, segment)
			if known {
				n.LogRoom(now, free)
			}
		})
	}
	d.reportGrowth(d.log.Stats().Segment)
}

// stop shuts the components down, in an order that leaves no goroutine blocked. If the node is
// abandoned by then, it neither flushes the engine nor marks the log as closed.
//
// The loops stop first, because they feed all other components. The engine and the log close last,
// once the goroutines that use them have exited.
func (r *running) stop(abandoned func() bool) error {
	for _, l := range r.loops {
		l.inbox.close()
	}
	<-r.ended
	r.admitters.Wait()
	r.peers.Close()
	r.snapshots.close()
	r.readers.close()
	r.applier.close()
	r.readers.comparer.close()
	r.disk.close()
	if abandoned() {
		return r.engine.Abandon()
	}
	err := r.engine.Close()
	lerr := r.disk.log.Close()
	if err == nil {
		err = lerr
	}
	return err
}

// askSelfTimeout keeps a stuck event loop from blocking metrics and health checks.
const askSelfTimeout = 2 * time.Second

// nodeStatus returns the status of this node's replicas.
func (r *running) nodeStatus() (*kv.NodeStatus, error) {
	a, err := r.askSelf(&kv.AdminRequest{NodeStatus: &kv.NodeQuery{}})
	if err != nil {
		return nil, err
	}
	return a.Node, nil
}

func (r *running) askSelf(q *kv.AdminRequest) (*kv.AdminResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), askSelfTimeout)
	defer cancel()
	return r.loops.admin(ctx, q)
}

func (r *running) diskFull(dir string) *kv.Error {
	return kv.Errorf(kv.DiskFull, "the disk that holds %s is full; free some space on it", dir)
}
