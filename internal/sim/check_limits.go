package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// This file checks that memory and queues are bounded. The gauges of every node, link and inbox are
// compared with their limits throughout the run. After the load and the faults end, the nodes'
// gauges must return to their idle levels. Any remainder is a leak.

const (
	limitsEvery = 100 * ms
	// controlMax limits the messages in flight between two nodes other than log entries:
	// heartbeats, votes, timestamp requests and reports. It allows for the longest stall of a link
	// or process.
	controlMax = 2000
	// tidyMax is how long an idle node may take to release its resources.
	tidyMax = 10 * s
)

// watchLimits checks all gauges periodically until the run ends.
func (w *World) watchLimits() {
	w.after(limitsEvery, func() {
		for _, m := range w.machines {
			if p := m.alive(); p != nil {
				w.withinLimits(p)
			}
		}
		w.watchLimits()
	})
}

func (w *World) withinLimits(p *process) {
	gauges := w.worldLoad(p)
	for _, l := range p.loops {
		gauges = append(gauges, l.node.Load()...)
	}
	w.hist.reached.load(gauges)
	for _, g := range gauges {
		if g.Now > g.Max {
			w.violate("limits", "", "node %d holds %d %s, the limit is %d", p.m.id, g.Now, g.Name, g.Max)
		}
	}
}

// worldLoad returns gauges for the queues outside a node: its fullest incoming link and its inboxes.
func (w *World) worldLoad(p *process) []node.Gauge {
	f := p.flow.WithDefaults()
	groups := int64(len(w.traps.partitions) + 1)
	messages := groups*2*int64(f.InflightMessagesMax) + controlMax
	bytes := groups*2*int64(f.InflightBytesMax+f.MessageBytesMax) + controlMax<<10
	var most linkLoad
	for _, o := range w.machines {
		l := w.net.link(o.id, p.m.id).load
		most = linkLoad{max(most.messages, l.messages), max(most.bytes, l.bytes)}
	}
	g := []node.Gauge{
		{Name: "messages on a link", Now: most.messages, Max: messages},
		{Name: "bytes on a link", Now: most.bytes, Max: bytes},
	}
	inputs := int64(len(w.machines))*messages + 3*int64(len(p.requests.open))
	for _, l := range p.loops {
		g = append(g, node.Gauge{Name: "inputs before a loop", Now: int64(l.waiting), Max: inputs})
	}
	return g
}

// drain checks that all gauges return to their idle levels within tidyMax.
func (w *World) drain() {
	end := w.now + tidyMax
	for w.phase.broken == nil {
		who, left := w.undrained()
		if who == nil {
			return
		}
		if w.now >= end {
			w.violate("limits", "", "node %d still holds %d %s, %s after all clients stopped; the idle limit is %d",
				who.m.id, left.Now, left.Name, time.Duration(idleTime+tidyMax), left.Idle)
			return
		}
		w.run(w.now + limitsEvery)
	}
}

// undrained returns a gauge that is above its idle level. The process is nil if there is none.
func (w *World) undrained() (*process, node.Gauge) {
	for _, m := range w.machines {
		p := m.alive()
		if p == nil {
			continue
		}
		for _, l := range p.loops {
			for _, g := range l.node.Load() {
				if g.Now > g.Idle {
					return p, g
				}
			}
		}
	}
	return nil, node.Gauge{}
}

// overload runs far more clients than a cluster with tiny limits can serve, while leaders are
// disconnected from the oracle and from each other.
func overload() *Scenario {
	c := base("overload", "far more requests than the limits allow, while disks are slow and leaders and the oracle are cut off")
	c.Load.Clients = 150
	c.Load.Keys = 12
	c.Load.Think = 20 * ms
	c.Load.ValueBytes = 400
	c.Load.Mix = []Share{
		{"register", 4}, {"counter", 1}, {"txn", 2}, {"scan", 1}, {"outcome", 2}, {"reader", 2}, {"writer", 2},
	}
	c.Load.CopyTimeout = 400 * ms
	c.Load.TimeoutMin = 200 * ms
	c.Load.TimeoutMax = 2 * s
	// A rejected commit must have no effect. Clients never resend it, so the network must not
	// duplicate it either.
	c.Clients.Cancel = 0.9
	c.Clients.Double = 0
	c.Disk.SyncTime = 2 * ms
	c.Disk.ApplyMax = 4 * ms
	c.Process.Crash = 6 * time.Second
	c.Process.Pause = 3 * time.Second
	c.Process.Stall = 3 * time.Second
	c.Process.Transfer = 4 * time.Second
	c.Links.Cut = 900 * time.Millisecond
	c.Links.Slow = 3 * time.Second
	c.Node = func(n *node.Config) {
		n.Partition.RequestsMax = 40
		n.Partition.WaitersPerKeyMax = 16
		n.Partition.CommitBytesMax = 8 << 10
		n.Partition.SeenIDsMax = 400
		n.Flow = replication.Flow{
			MessageBytesMax: 2 << 10, ApplyBytesMax: 16 << 10, UncommittedBytesMax: 8 << 10,
			InflightMessagesMax: 8, InflightBytesMax: 8 << 10,
		}
		n.EntryCacheBytes = 8 << 10
	}
	c.Traps = []Trap{{"oracle", 3 * time.Second}}
	c.Duration = 30 * time.Second
	return c
}

// trapOracle temporarily disconnects a partition's leader from the oracle, while it remains the
// leader.
func trapOracle(w *World, _ kv.PartitionID, x, _, _ kv.NodeID) {
	if o, _ := w.leader(kv.SystemPartition); o != nil && o.m.id != x {
		w.net.cutBoth(x, o.m.id, 500*ms+w.upTo(2500*ms), false)
	}
}
