package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/lifecycle"
	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
)

// hostNode implements lifecycle.Node with a process.
type hostNode struct {
	h         *host
	p         *process // nil before OpenLog and after Stop
	boot      node.Boot
	votesFrom kv.Instant
}

// openTimeMax is the longest time that opening the log or the engine takes.
const openTimeMax = 20 * ms

// OpenLog implements lifecycle.Node.
func (n *hostNode) OpenLog(t lifecycle.Task) (uint64, error) {
	h := n.h
	t.(*hostTask).work(h.w.upTo(openTimeMax))
	n.p = h.m.newProcess(h.store.Node)
	n.p.host = h
	exists, _ := wal.Exists(h.m.logFS, logDir) // a missing directory holds no log
	recovered, err := n.p.openLog(h.store.StoreID, !exists)
	if err != nil {
		return 0, err
	}
	n.boot = node.Boot{Log: recovered}
	return n.p.log.log.Stats().Durable, nil
}

// OpenEngine implements lifecycle.Node.
func (n *hostNode) OpenEngine(t lifecycle.Task, rolledBack bool) (map[kv.PartitionID]kv.ReplicaID, error) {
	t.(*hostTask).work(n.h.w.upTo(openTimeMax))
	if rolledBack {
		n.h.dir.giveUp(n.h.w)
	}
	var err error
	n.boot, err = n.p.openEngine(n.boot.Log)
	return n.boot.Held(), err
}

// Start implements lifecycle.Node.
func (n *hostNode) Start(_ lifecycle.Task, id node.Identity, outdated map[kv.PartitionID]kv.ReplicaID) error {
	h, p := n.h, n.p
	h.w.trace.line("machine %d starts node %d of cluster %016x, incarnation %d", h.m.id, id.Node, id.Cluster, id.Incarnation)
	n.boot.Outdated = outdated
	id.Loops = h.w.loops()
	n.votesFrom = 0
	if !id.Fresh {
		n.votesFrom = h.m.clock.now().Add(h.store.Support)
	}
	h.links = newHostLinks(h, p)
	h.m.process = p
	p.startLoops(id, n.boot)
	h.links.connect(id.Peers)
	return nil
}

// Run implements lifecycle.Node. It reports the progress of the log to the peers (rule L94).
func (n *hostNode) Run(t lifecycle.Task) {
	for t.Sleep(lifecycle.ProgressEvery) {
		if m, _ := n.h.life.Progress(n.p.log.log.Stats().Durable); m != nil {
			for _, l := range n.h.links.out {
				n.h.links.send(l.node, &node.Message{Progress: m})
			}
		}
	}
}

// Stop implements lifecycle.Node.
func (n *hostNode) Stop(lifecycle.Task) error {
	h, p := n.h, n.p
	if p == nil {
		return nil
	}
	if h.links != nil {
		h.links.close()
	}
	n.p = nil
	h.links = nil
	p.kill()
	h.m.engineFS = mvcc.CrashClone(h.m.engineFS)
	p.abandon()
	if p.log.log == nil {
		return nil
	}
	return p.log.log.Close()
}

// effects executes the effects of a turn that concern the server's directory.
func (n *hostNode) effects(l *eventLoop, fx *node.Effects) {
	h := n.h
	if len(fx.Nodes) > 0 {
		h.links.connect(fx.Nodes)
		h.life.NoteRegistry(l.node.Info(), fx.Nodes)
		h.spawn(func(t *hostTask) { h.life.SaveRegistry(t) })
	}
	if fx.Contradiction != "" {
		h.life.Contradict(fx.Contradiction)
	}
	if fx.Versions != nil {
		v := *fx.Versions
		h.spawn(func(t *hostTask) {
			_ = t.UpdateStore(func(s *lifecycle.Store) { s.Versions = s.Join(v) }) // it never fails
			l.p.every(fromAnywhere, func(n *node.Node, at kv.Instant) { n.Marked(at, v) })
		})
	}
}

// askCoreTimeout is the host's limit for each node that AskCore tries.
const askCoreTimeout = time.Second

// AskCore implements lifecycle.Node.
func (n *hostNode) AskCore(t lifecycle.Task, req *kv.AdminRequest) (*kv.AdminResponse, error) {
	var addresses []string
	for _, l := range n.Links() {
		if l.Up {
			addresses = append(addresses, l.Address)
		}
	}
	a, err := t.(*hostTask).askProcess(n.p, req, askCoreTimeout)
	for _, address := range addresses {
		if lifecycle.RetriesElsewhere(err) {
			a, err = t.Admin(lifecycle.Call{Address: address, Timeout: askCoreTimeout, OwnCluster: true}, req)
		}
	}
	return a, err
}

// CoreSilence implements lifecycle.Node.
func (n *hostNode) CoreSilence() (time.Duration, bool) {
	var at kv.Instant
	for _, l := range n.p.loops {
		at = max(at, l.node.Answered())
	}
	return time.Duration(n.h.m.clock.now() - at), at != 0
}

// Votes implements lifecycle.Node.
func (n *hostNode) Votes() bool { return n.h.m.clock.now() > n.votesFrom }

// Links implements lifecycle.Node.
func (n *hostNode) Links() (all []lifecycle.Link) {
	for _, l := range n.h.links.out {
		all = append(all, lifecycle.Link{Node: l.node, Address: l.address, Up: l.to != nil, Direct: true})
	}
	return all
}

// Accepted implements lifecycle.Node.
func (n *hostNode) Accepted(id kv.NodeID) uint64 {
	if in := n.h.links.in[id]; in != nil {
		return in.instance.Incarnation
	}
	return 0
}
