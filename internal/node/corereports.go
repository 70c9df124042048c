package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

const (
	reportInterval   = kv.Instant(500 * time.Millisecond)
	reportSoonest    = kv.Instant(50 * time.Millisecond)
	completeInterval = kv.Instant(5 * time.Second)
	// The interval between complete reports is at least completePerHeld times the number of
	// replicas, because long reports are costly.
	completePerHeld = kv.Instant(2 * time.Millisecond)
)

// coreReports sends reports about this loop's replicas to the core's leader and tracks the changes
// since the last report.
type coreReports struct {
	loop       *loop
	damage     *damage
	creations  *creations
	locator    *coreLocator
	health     *health
	load       *loadReports
	problems   *problemReporter
	to         kv.NodeID // recipient of the last complete report
	term       kv.Term   // the core's term at that time, if known
	at         kv.Instant
	complete   kv.Instant
	accepted   bool       // that leader has responded to a complete report
	unreported []*replica // replicas that changed since the last report
	copying    []*replica // sole voters whose learners are catching up; every report has them
	bytes      int64      // total size of all replicas at the last complete report

	unresolvedAt kv.Instant // when unresolved transactions were last collected
	tripsAt      kv.Instant // when round trips were last reported
	tripsSent    int        // how many that report had
}

// changed marks a replica for inclusion in the next report.
func (p *coreReports) changed(r *replica) {
	if !r.unreported {
		r.unreported = true
		p.unreported = append(p.unreported, r)
	}
}

// tick reports to the core which replicas this loop holds and leads. It sends a complete report
// periodically and whenever the core has a new leader, and an incremental report soon after a
// change.
func (p *coreReports) tick() {
	p.problems.tick(p.loop)
	to := p.locator.leader()
	if to == 0 || p.loop.now < p.at+reportSoonest {
		return
	}
	term := p.locator.coreTerm()
	if same := to == p.to && term == p.term; !same || p.completeDue() {
		p.to = to
		p.term = term
		p.complete = p.loop.now
		p.accepted = p.accepted && same
		p.send(to, true)
		return
	}
	if len(p.unreported) > 0 || p.loop.now >= p.at+reportInterval {
		p.send(to, false)
	}
}

// completeDue reports whether the same leader should get another complete report. The core drops
// the reports that precede its initialization, and cannot remove a member until it has accepted
// one.
func (p *coreReports) completeDue() bool {
	interval := completeInterval
	if !p.accepted {
		interval = reportInterval
	}
	return p.loop.now >= p.complete+max(interval, completePerHeld*kv.Instant(len(p.loop.groups.Groups())))
}

// responded records a Retain message, with which the core responds to each complete report.
func (p *coreReports) responded(from kv.NodeID) { p.accepted = p.accepted || from == p.to }

func (p *coreReports) send(to kv.NodeID, complete bool) {
	rep := &core.Report{
		Loop:     p.loop.id.Loop,
		Loops:    p.loop.id.Loops,
		Complete: complete,
		Draining: p.health.draining,
		DiskFull: p.health.full(),
		Replicas: len(p.loop.groups.Groups()),
		Bytes:    p.bytes,
		Damaged:  p.damage.refs(),
	}
	for _, r := range p.copying {
		p.changed(r)
	}
	p.copying = nil
	health := p.loop.groups.Health()
	rep.DiskSlow = p.loop.groups.DiskDegraded()
	rep.Resting = health.Resting || health.Lagging
	if complete {
		p.bytes = 0
		for _, g := range p.loop.groups.Groups() {
			r := p.loop.replicas[g.Partition()]
			p.bytes += r.applied.Bytes
			// Resend the descriptor, because the core may not have kept an earlier report.
			r.generation = 0
			p.add(rep, r)
		}
		rep.Bytes = p.bytes
		rep.Held = slices.Concat(rep.Held, rep.Damaged, p.creations.logOnly.refs())
		rep.Unfinished = p.creations.unfinishedRefs()
	} else {
		for _, r := range p.unreported {
			if p.loop.replicas[r.group.Partition()] == r {
				p.add(rep, r)
			}
		}
	}
	for _, r := range p.unreported {
		r.unreported = false
	}
	p.unreported = nil
	p.addRoundTrips(rep)
	p.at = p.loop.now
	// The problems go first, because a new leader trusts its status once it has all complete
	// reports.
	p.problems.send(p.loop, to, complete)
	p.loop.send(to, Message{Report: rep})
	p.load.send(to)
	p.reportUnresolved(to)
	p.loop.sendVersionReport(to)
}

// addRoundTrips adds the node's round trips to every complete report. Other reports carry them only
// if they are due, or cover more peers: all nodes together send a figure for each pair.
func (p *coreReports) addRoundTrips(rep *core.Report) {
	l := p.loop
	if l.id.Loop != 0 {
		return
	}
	if rep.Complete || l.now >= p.tripsAt+completeInterval+reportInterval || l.groups.MeasuredPeers() > p.tripsSent {
		rep.RoundTrips = l.groups.RoundTrips()
		p.tripsAt = l.now
		p.tripsSent = len(rep.RoundTrips)
	}
}

func (p *coreReports) add(rep *core.Report, r *replica) {
	g := r.group
	rep.Held = append(rep.Held, core.ReplicaRef{Partition: g.Partition(), Replica: g.Replica()})
	if !r.leading {
		return
	}
	l := core.LeaderReport{
		Partition: g.Partition(),
		Term:      g.Term(),
		Applied:   g.Applied(),
		Keys:      r.applied.Keys,
		Bytes:     r.applied.Bytes,
		Garbage:   r.applied.Garbage,
		Stored:    r.stored(),
		History:   r.sizing.found.OldBytes,
		Kept:      r.keptTerm == g.Term(),
	}
	// A sole voter tells the core whether all its learners have caught up. Their progress causes no
	// report by itself, so copying keeps the partition in every report until they have.
	if c := g.Conf(); p.loop.id.Version() >= kv.VersionSafeDefaults && len(c.Voters) == 1 && len(c.Learners) > 0 {
		l.Copied = true
		g.FollowerLogs(func(f replication.FollowerLog) { l.Copied = l.Copied && (!f.Learner || caughtUp(g, f)) })
		if !l.Copied {
			p.copying = append(p.copying, r)
		}
	}
	// In a joint configuration, a partition that grows to three or five voters survives one failure
	// fewer than its descriptor suggests (rule O2).
	old := len(g.Conf().VotersOutgoing)
	growing := (old == 2 || old == 4) && len(g.Conf().Voters) == old+1
	if d := g.Descriptor(); d.Generation != r.generation && !growing {
		l.Descriptor = d
		r.generation = d.Generation
	}
	rep.Leaders = append(rep.Leaders, l)
	if r.sizing.charged {
		rep.Charges = append(rep.Charges, core.Charges{Partition: g.Partition(), Keyspaces: r.sizing.charges})
	}
}
