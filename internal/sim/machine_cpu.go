package sim

import (
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// The CPU time that an event loop is charged, in nanoseconds. BenchmarkLoopCosts in package host and
// BenchmarkScale in package core measure these costs. They are from a busy virtual machine with two
// Intel Xeon CPUs at 2.0 GHz, in a build with assertions. The first four are medians of three runs,
// and the others are from one run.
const (
	turnCost       = 8800 // an iteration, apart from its inputs
	controlCost    = 1200 // a timestamp or liveness message received, and one sent
	clientDrawCost = 900  // a client's timestamp request, and its response
	inputCost      = 7700 // any other input
	replicaCost    = 1600 // a replica in a node's report
	entryCost      = 540  // a partition or a node in a map, a load report or a registry
)

// cpu accounts for the CPU time of an event loop, in scenarios that charge it. The other threads of
// a process are assumed to have CPUs of their own.
type cpu struct {
	extra ns // cost of the queued inputs, less inputCost for each
	used  ns
	until ns // the loop is busy with its last turn until this time

	timestampRequests int // from nodes and clients
}

// message accounts for a queued message.
func (c *cpu) message(m *node.Message) {
	switch {
	case m.TimestampRequest != nil:
		c.timestampRequests++
		c.extra += controlCost - inputCost
	case m.TimestampGrant != nil, m.Urgent():
		c.extra += controlCost - inputCost
	}
	c.extra += listCost(m)
}

// request accounts for a queued client request. q is nil for an admin call.
func (c *cpu) request(q *kv.Request) {
	if q != nil && q.IsTimestampRequest() {
		c.timestampRequests++
		c.extra += clientDrawCost - inputCost
	}
}

// listCost returns the cost of building or processing the list in a message.
func listCost(m *node.Message) ns {
	switch {
	case m.Report != nil:
		return replicaCost * ns(len(m.Report.Held))
	case m.LoadReport != nil:
		return entryCost * ns(len(m.LoadReport.Partitions))
	case m.Registry != nil:
		return entryCost * ns(len(m.Registry.Nodes))
	}
	return 0
}

// charge keeps the loop busy for the cost of a turn that has taken all queued inputs.
func (c *cpu) charge(now ns, inputs uint64, fx *node.Effects) {
	cost := turnCost + inputCost*ns(inputs) + c.extra
	for i := range fx.Sends {
		cost += listCost(&fx.Sends[i].Message)
	}
	for _, r := range fx.AdminReplies {
		if a := r.Response; a != nil && a.Topology != nil {
			cost += entryCost * ns(len(a.Topology.Partitions)+len(a.Topology.Nodes))
		}
	}
	c.extra = 0
	c.used = c.used + cost
	c.until = now + cost
}

// usage is the simulated CPU utilization of an event loop.
type usage struct {
	requests int // since the last measurement
	at       kv.Instant
	share    int // in thousandths, smoothed
}

// measure periodically reports the loop's utilization to the node, as the host does.
func (l *eventLoop) measure(now kv.Instant) {
	const every = kv.Instant(500 * time.Millisecond)
	u, capacity := &l.usage, l.p.w.cfg.Capacity
	if capacity == 0 || now-u.at < every {
		return
	}
	latest := min(1000, 1000*u.requests*int(time.Second)/(capacity*int(now-u.at)))
	u.share += (latest - u.share) / 4
	u.requests = 0
	u.at = now
	l.node.InUse(now, latest)
	l.node.Capacity(now, l.p.m.cpus())
	l.node.Refusing(now, l.p.w.cfg.refuses && latest == 1000)
}
