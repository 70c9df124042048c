package replication

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// A node that returns from an outage receives the log much faster than it applies it. It can then
// win elections, but serves none of those partitions until its applier has caught up (L9).

// applyLagMax is how long committed entries may wait before the applier counts as lagging. A
// shorter wait would cost about as much as a failed transfer.
const applyLagMax = time.Second

// lagReportDelay is how long a lagging leader waits before it trusts the health reports of the
// other voters. They may have begun to lag at the same time, and report only with their heartbeats.
const lagReportDelay = 300 * time.Millisecond

// backlog detects that the applier, which all groups of the Set share, lags behind their logs.
type backlog struct {
	pending  []pendingIndex // at most one per group
	overdue  bool           // at the latest tick, an index had waited for applyLagMax plus lagReportDelay
	lagUntil kv.Instant
}

// pendingIndex is an index that a group could have applied at some time, but has not applied yet.
type pendingIndex struct {
	group *Group
	index kv.LogIndex
	at    kv.Instant
}

// applicable returns the last index that the applier can have received. Committed entries wait for
// the local sync first, and a slow sync is no lag of the applier.
func (g *Group) applicable() kv.LogIndex { return min(g.Commit(), g.LastIndex()) }

// watch is called when a group passes entries to the applier.
func (b *backlog) watch(g *Group) {
	if !g.watched {
		g.watched = true
		b.pending = append(b.pending, pendingIndex{g, g.applicable(), g.set.env.Now()})
	}
}

func (b *backlog) tick(now kv.Instant) {
	b.overdue = false
	for i := range b.pending {
		m := &b.pending[i]
		g := m.group
		switch {
		case g.stopped:
			g.watched = false
		case g.applied >= m.index:
			m.index = g.applicable()
			m.at = now
			g.watched = g.applied < m.index
		case now >= m.at.Add(applyLagMax):
			b.overdue = b.overdue || now >= m.at.Add(applyLagMax+lagReportDelay)
			b.lagUntil = now.Add(2 * applyLagMax) // by then, the next index shows whether the lag continues
		}
	}
	b.pending = slices.DeleteFunc(b.pending, func(m pendingIndex) bool { return !m.group.watched })
}

func (b *backlog) lags(now kv.Instant) bool { return now < b.lagUntil }

// ApplyDelay returns a lower bound on how long the group's oldest committed entry has waited for
// the applier. The measurement starts again when all entries that were waiting at its start have
// been applied.
func (g *Group) ApplyDelay() time.Duration {
	for _, m := range g.set.backlog.pending {
		if m.group == g && g.applied < m.index {
			return time.Duration(g.set.env.Now() - m.at)
		}
	}
	return 0
}

// transferIfLagging transfers a leadership that cannot begin to serve because the applier lags, and
// reports whether it did. A replica does so at most once in restMin, because a health report covers
// only the first event loop, and voters that all lag must not pass the leadership around forever.
func (t *transfer) transferIfLagging(now kv.Instant) bool {
	g := t.group
	if g.Serves() || !g.set.backlog.overdue || now < t.noTransferUntil {
		return false
	}
	to := t.promptSuccessor()
	if to == 0 {
		return false
	}
	t.noTransferUntil = now.Add(restMin)
	t.why = "this node is still applying earlier writes"
	return t.begin(to)
}
