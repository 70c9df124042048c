package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

const (
	// frozenAfter is the gap between two ticks at which the node reports that it was frozen. It
	// equals the default time after which the core suspects an unresponsive node.
	frozenAfter = kv.Instant(3 * time.Second)
	// noticeKept is how long the node resends a notice, such as that of a restart, to the core. A
	// notice is lost if the core has no leader for longer than that.
	noticeKept = kv.Instant(time.Hour)
)

// problemReporter holds the ongoing problems and one-time notices that this node reports to the
// core's leader. Only loop 0 sends them.
type problemReporter struct {
	problems []kv.Problem
	detours  []kv.PeerStatus
	notices  []notice // oldest first
	changed  bool     // changed since they were last sent
	started  kv.Instant
	ticked   kv.Instant // time of the last tick; 0 before the first
}

type notice struct {
	core.Notice
	at kv.Instant
}

// Problems replaces the list of problems that the host has detected on this node. Call it on loop
// 0.
func (n *Node) Problems(now kv.Instant, problems []kv.Problem) {
	n.at(now)
	f, kept := &n.core.problems, []kv.Problem(nil)
	for _, p := range problems[:min(len(problems), core.ProblemsMax)] {
		kept = append(kept, kv.Problem{
			Sort: clip(p.Sort, core.ProblemKindBytesMax),
			Text: clip(p.Text, core.ProblemTextBytesMax),
		})
	}
	f.changed = f.changed || !slices.Equal(kept, f.problems)
	f.problems = kept
}

// Detours replaces the list of this node's links that are relayed or down. Call it on loop 0.
func (n *Node) Detours(links []kv.PeerStatus) {
	f := &n.core.problems
	f.changed = f.changed || !slices.Equal(links, f.detours)
	f.detours = links
}

func clip(s string, bytesMax int) string { return strings.ToValidUTF8(s[:min(len(s), bytesMax)], "") }

// tick records a restart notice at the first tick, and a freeze notice after a long gap between
// ticks.
func (f *problemReporter) tick(l *loop) {
	switch id, gap := &l.id, l.now-f.ticked; {
	case f.ticked == 0:
		f.started = l.now
		if id.Incarnation > 1 {
			f.notice(l.now, core.NoticeRestarted, fmt.Sprintf("node %d has restarted (incarnation %d)",
				id.Node, id.Incarnation))
		}
	case gap >= frozenAfter:
		uptime := time.Duration(f.ticked - f.started).Round(time.Millisecond)
		f.notice(l.now, core.NoticeFrozen, fmt.Sprintf(
			"node %d did not run for %v, after an uptime of %v: its process or machine was paused or starved of CPU",
			id.Node, time.Duration(gap).Round(100*time.Millisecond), uptime))
	}
	f.ticked = l.now
	for len(f.notices) > core.ProblemsMax || len(f.notices) > 0 && l.now-f.notices[0].at > noticeKept {
		f.notices = f.notices[1:]
	}
}

func (f *problemReporter) notice(now kv.Instant, kind, text string) {
	f.notices = append(f.notices, notice{core.Notice{Kind: kind, Text: text}, now})
	f.changed = true
}

// send sends the node's problems and notices ahead of a report to the core. It repeats them with every
// complete report, to make up for lost messages and to inform a new leader.
func (f *problemReporter) send(l *loop, to kv.NodeID, complete bool) {
	if l.id.Loop != 0 || !complete && !f.changed {
		return
	}
	m := &core.ProblemReport{Problems: f.problems}
	if l.id.Version() >= kv.VersionSafeDefaults {
		m.Detours = f.detours
	}
	for _, check := range [...]func() (kv.Problem, bool){l.distanceAdvice, l.lossAdvice} {
		if advice, ok := check(); ok && len(m.Problems) < core.ProblemsMax {
			m.Problems = append(slices.Clip(m.Problems), advice)
		}
	}
	for _, n := range f.notices {
		m.Notices = append(m.Notices, n.Notice)
	}
	f.changed = false
	l.send(to, Message{ProblemReport: m})
}

func appendProblemReport(b []byte, f *core.ProblemReport) []byte {
	b = words(b, uint64(len(f.Problems)))
	for _, p := range f.Problems {
		b = kv.AppendString(kv.AppendString(b, p.Sort), p.Text)
	}
	b = words(b, uint64(len(f.Notices)))
	for _, n := range f.Notices {
		b = kv.AppendString(kv.AppendString(b, n.Kind), n.Text)
	}
	return b
}

func decodeProblemReport(d *kv.Decoder) *core.ProblemReport {
	f := &core.ProblemReport{}
	for range d.Count(core.ProblemsMax, 2) {
		f.Problems = append(f.Problems, kv.Problem{
			Sort: d.String(core.ProblemKindBytesMax),
			Text: d.String(core.ProblemTextBytesMax),
		})
	}
	for range d.Count(core.ProblemsMax, 2) {
		f.Notices = append(f.Notices, core.Notice{
			Kind: d.String(core.ProblemKindBytesMax),
			Text: d.String(core.ProblemTextBytesMax),
		})
	}
	return f
}

// appendProblemReportMessage encodes f as the oldest kind of message that has its fields.
func appendProblemReportMessage(b []byte, f *core.ProblemReport) []byte {
	if len(f.Detours) == 0 {
		return appendProblemReport(append(b, wireProblemReport), f)
	}
	b = words(appendProblemReport(append(b, wireDetours), f), uint64(len(f.Detours)))
	for _, l := range f.Detours {
		b = words(b, uint64(l.Node), uint64(l.Via), uint64(flag(l.Reached)))
	}
	return b
}

func decodeDetours(d *kv.Decoder, f *core.ProblemReport) *core.ProblemReport {
	for range d.Count(core.NodesMax, 3) {
		l := kv.PeerStatus{Node: kv.NodeID(word(d)), Via: kv.NodeID(word(d)), Reached: d.Uvarint(1) == 1}
		f.Detours = append(f.Detours, l)
	}
	if len(f.Detours) == 0 {
		d.Fail("the list of links is empty")
	}
	return f
}
