package replication

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// leaderChanges collects the leaderships that this node has won or lost, grouped so that they fit
// in one log line. When a node fails, thousands of leaderships change at the same time.
type leaderChanges struct {
	since  kv.Instant // time of the first change not yet logged
	groups []leaderChangeGroup
	wins   int64
}

// leaderChangeGroup counts the leaderships that were won, or lost, for the same reason.
type leaderChangeGroup struct {
	what, why  string
	partitions int
	first      []kv.PartitionID // the first few partitions, as examples
}

const (
	leaderChangesInterval = kv.Instant(time.Second)
	leaderChangesNamedMax = 4
	leaderChangeGroupsMax = 8 // further reasons are merged into the last group
)

func (t *leaderChanges) add(now kv.Instant, what, why string, p kv.PartitionID) {
	if len(t.groups) == 0 {
		t.since = now
	}
	i := 0
	for i < len(t.groups) && (t.groups[i].what != what || t.groups[i].why != why) {
		i++
	}
	if i == leaderChangeGroupsMax {
		i, why = i-1, "several reasons"
		t.groups[i].what = "won or lost"
		t.groups[i].why = why
	}
	if i == len(t.groups) {
		t.groups = append(t.groups, leaderChangeGroup{what: what, why: why})
	}
	x := &t.groups[i]
	x.partitions++
	if len(x.first) < leaderChangesNamedMax && !slices.Contains(x.first, p) {
		x.first = append(x.first, p)
	}
}

// LeaderChanges returns a summary of the leaderships won and lost, with the reasons, at most once
// per second. It returns "" if there is nothing to report yet.
func (s *Set) LeaderChanges() string {
	t := &s.leaderChanges
	if len(t.groups) == 0 || s.env.Now()-t.since < leaderChangesInterval {
		return ""
	}
	var b strings.Builder
	for i, x := range t.groups {
		if i > 0 {
			b.WriteString("; ")
		}
		fmt.Fprintf(&b, "%s %d (partition %s", x.what, x.partitions, strings.Trim(fmt.Sprint(x.first), "[]"))
		if x.partitions > leaderChangesNamedMax {
			b.WriteString(" ...")
		}
		fmt.Fprintf(&b, "): %s", x.why)
	}
	t.groups = nil
	return b.String()
}

// LeadershipsWon returns the number of elections that this Set's replicas have won.
func (s *Set) LeadershipsWon() int64 { return s.leaderChanges.wins }

// noteLeaderChange records that this replica gained or lost leadership.
func (g *Group) noteLeaderChange(was, now raftStatus) {
	if now.lostSince(was) {
		g.set.leaderChanges.add(g.set.env.Now(), "lost", g.whyLost(was, now), g.id)
	}
	if now.wonSince(was) {
		g.set.leaderChanges.wins++
		g.set.leaderChanges.add(g.set.env.Now(), "won", g.elect.cause(), g.id)
	}
}

func (g *Group) whyLost(was, now raftStatus) string {
	switch {
	case g.lead.transfer.why != "":
		return g.lead.transfer.why
	case now.leader != 0:
		return fmt.Sprintf("node %d took over", g.nodeOf(now.leader))
	case now.term != was.term:
		return "another node campaigned"
	}
	return "a majority of replicas did not respond"
}
