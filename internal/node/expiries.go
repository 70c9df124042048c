package node

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/mvcc"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/view"
)

const (
	// Loop 0 asks the core for cluster time at the first interval, or at the second until it has a response.
	timeQueryEvery      = kv.Instant(time.Second)
	firstTimeQueryEvery = kv.Instant(40 * time.Millisecond)
	sweepEvery          = kv.Instant(200 * time.Millisecond)
	// scheduleBytesDefault has room for the keys of about 30 s, if 4,000 expire per second.
	scheduleBytesDefault = 16 << 20
)

// ExpiryReport tells the host about the deletion of expired keys in one loop.
type ExpiryReport struct {
	// Leases have keys here. The host must call LeasesEnded with each of them once it has ended, also if it
	// has done so before.
	Leases  []kv.LeaseID
	Delays  []time.Duration // see partition.Expiries
	Backlog time.Duration   // the longest time for which a key may have been due
}

// expiries keeps the clock by which keys expire, and makes this loop's leaders delete them
// (docs/design/expiry.md).
type expiries struct {
	loop    *loop
	locator *coreLocator
	shared  partition.Expiries

	time       *kv.ClusterTime // the last description from the core's leader; nil before the first
	receivedAt kv.Instant
	queriedAt  kv.Instant

	sweeping []*replica // the leaders that may have keys to delete
	sweepAt  kv.Instant
	backlog  time.Duration // as last reported
}

func (x *expiries) tick(wallMillis int64) {
	// A store has no lifetimes before it is marked.
	if x.loop.id.Marked < kv.VersionSafeDefaults {
		return
	}
	x.query()
	x.setClock(wallMillis)
	if x.loop.now >= x.sweepAt {
		x.sweep()
	}
}

func (x *expiries) query() {
	every := timeQueryEvery
	if x.time == nil {
		every = firstTimeQueryEvery
	}
	if to := x.locator.leader(); x.loop.id.Loop == 0 && to != 0 && x.loop.now >= x.queriedAt+every {
		x.queriedAt = x.loop.now
		x.loop.send(to, Message{TimeQuery: &TimeQuery{}})
	}
}

// receive takes a description of cluster time. One that was delayed only lowers the bound.
func (x *expiries) receive(t *kv.ClusterTime) {
	if x.time == nil {
		x.sweepAt = 0
	}
	x.time = t
	x.receivedAt = x.loop.now
	x.setClock(0)
}

// setClock publishes the present lower bound on cluster time, which may run a tenth slow (rules T24, T5).
func (x *expiries) setClock(wallMillis int64) {
	if x.time == nil {
		x.shared.Clock = &view.Clock{Wall: max(kv.MakeTimestamp(max(wallMillis, 0), 0).Add(-view.ClockMargin), 1)}
		return
	}
	elapsed := time.Duration(x.loop.now - x.receivedAt)
	c := &view.Clock{Time: x.time, Now: x.time.Now.Add(elapsed/100*89 - view.ClockMargin)}
	if x.time.InDoubt() {
		// The offset is unknown until the core's leader has read the wall clocks.
		lag := cmp.Or(-x.time.Offset, x.time.Doubts[len(x.time.Doubts)-1].By)
		c.Wall = x.time.Now.Add(lag + elapsed - view.ClockMargin)
	}
	x.shared.Clock = c
}

// watch makes a leader look for expired keys until it has none that could expire.
func (x *expiries) watch(r *replica) {
	if !r.sweeping {
		r.sweeping = true
		x.sweeping = append(x.sweeping, r)
	}
}

// applied passes the versions with lifetimes that a replica has stored to its leader logic.
func (x *expiries) applied(r *replica, versions []mvcc.Expiring) {
	if len(versions) > 0 && r.leading {
		r.timestamped.Expiring(versions)
		x.watch(r)
	}
}

func (x *expiries) sweep() {
	x.sweepAt = x.loop.now + sweepEvery
	var longest time.Duration
	x.sweeping = slices.DeleteFunc(x.sweeping, func(r *replica) bool {
		again, backlog := r.timestamped.Sweep()
		longest = max(longest, backlog)
		if r.timestamped.Waiting() > 0 {
			x.loop.activate(r)
		}
		r.sweeping = again
		return !again
	})
	s := &x.shared
	if len(s.Leases)+len(s.Delays) > 0 || longest != x.backlog {
		report := ExpiryReport{Leases: s.Leases, Delays: s.Delays, Backlog: longest}
		x.loop.out.Expiry = append(x.loop.out.Expiry, report)
		s.Leases = nil
		s.Delays = nil
		x.backlog = longest
	}
}

// LeasesEnded reports leases that have ended. The host passes them to all loops.
func (n *Node) LeasesEnded(now kv.Instant, ended []kv.LeaseID) {
	n.at(now)
	x := &n.expiries
	for _, g := range n.loop.groups.Groups() {
		if r := n.loop.replicas[g.Partition()]; r.timestamped != nil && r.timestamped.LeasesEnded(ended) {
			x.watch(r)
			x.sweepAt = 0
		}
	}
}

// Sweep makes the leaders look for expired keys now, and reports whether none is left to delete. Call it
// repeatedly, on the only node of a cluster, until it returns true.
func (n *Node) Sweep() (done bool) {
	if n.loop.id.Marked < kv.VersionSafeDefaults {
		return true
	}
	done = n.expiries.time != nil && len(n.expiries.shared.Leases) == 0
	n.expiries.query()
	n.expiries.sweep()
	for _, g := range n.loop.groups.Groups() {
		switch r := n.loop.replicas[g.Partition()]; {
		case r.timestamped == nil:
		case !r.leading:
			g.Wanted()
			done = false
		case r.timestamped.Sweeping():
			done = false
		}
	}
	return done
}

// admitLifetimes refuses a write or a check that nodes of cluster version 12 would not understand.
func (l *loop) admitLifetimes(q *kv.Request) *kv.Error {
	if l.id.Version() >= kv.VersionSafeDefaults || q.Commit == nil {
		return nil
	}
	needs := func(w kv.Write) bool {
		return w.Life.Mode != kv.LifeDefault || w.Expect.Kind == kv.ExpectPresent || w.Key.IsPlaceholder()
	}
	if !q.Commit.HasChecks() && !slices.ContainsFunc(q.Commit.Writes, needs) &&
		!slices.ContainsFunc(q.Commit.Parts, func(p kv.Part) bool { return slices.ContainsFunc(p.Writes, needs) }) {
		return nil
	}
	return kv.Errorf(kv.Unavailable, "node %d has not learned yet that the cluster has reached version %d",
		l.id.Node, kv.VersionSafeDefaults).WithRemedy("; try again")
}

// TimeQuery asks the core's leader for a description of cluster time.
type TimeQuery struct{}

func (c *coreReplica) handleTimeQuery(from kv.NodeID) {
	if t := c.machine.ClusterTime(); t != nil {
		c.loop.send(from, Message{Time: t})
	}
}

// appendTime encodes the fields of t on which the expiry of keys depends.
func appendTime(b []byte, t *kv.ClusterTime) []byte {
	b = words(b, uint64(t.Now), uint64(t.Offset))
	for _, steps := range [...][]kv.TimeStep{t.Steps, t.Doubts} {
		b = words(b, uint64(len(steps)))
		for _, s := range steps {
			b = words(b, uint64(s.Bound), uint64(s.By))
		}
	}
	return b
}

func decodeTime(d *kv.Decoder) *kv.ClusterTime {
	t := &kv.ClusterTime{Now: kv.Timestamp(d.Uvarint(math.MaxInt64)), Offset: time.Duration(word(d))}
	for _, steps := range [...]*[]kv.TimeStep{&t.Steps, &t.Doubts} {
		for range d.Count(reportEntriesMax, 2) {
			*steps = append(*steps, kv.TimeStep{Bound: kv.Timestamp(word(d)), By: time.Duration(word(d))})
		}
	}
	return t
}
