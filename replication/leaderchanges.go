package replication

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// leaderChanges are the leaderships that this node won or lost, grouped for one line in the log: when a node fails, thousands change at once.
type leaderChanges struct {
	since  kv.Instant // of the first one that was not logged yet
	groups []leaderChangeGroup
	won    []Election // for the simulator
	wins   int64
}

// leaderChangeGroup are those that were won or lost for the same reason.
type leaderChangeGroup struct {
	what, why  string
	partitions int
	first      []kv.PartitionID // a few of them
}

const (
	leaderChangesInterval = kv.Instant(time.Second)
	leaderChangesNamedMax = 4
	leaderChangeGroupsMax = 8 // further reasons are not named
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
		t.groups[i].what, t.groups[i].why = "won or lost", why
	}
	if i == len(t.groups) {
		t.groups = append(t.groups, leaderChangeGroup{what: what, why: why})
	}
	x := &t.groups[i]
	if x.partitions++; len(x.first) < leaderChangesNamedMax && !slices.Contains(x.first, p) {
		x.first = append(x.first, p)
	}
}

// LeaderChanges says which leaderships were won and lost, and why, at most once a second; "" if there is nothing new.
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

// LeadershipsWon is how many there were so far.
func (s *Set) LeadershipsWon() int64 { return s.leaderChanges.wins }

// noteLeaderChange notes that a leadership began or ended here.
func (g *Group) noteLeaderChange(was, now raftStatus) {
	lost := was.role == Leader && (now.role != Leader || now.term != was.term)
	won := now.role == Leader && (was.role != Leader || now.term != was.term)
	if lost {
		g.set.leaderChanges.add(g.set.env.Now(), "lost", g.whyLost(was, now), g.id)
	}
	if won {
		g.set.leaderChanges.wins++
		g.set.leaderChanges.add(g.set.env.Now(), "won", g.whyWon(), g.id)
	}
	if now.role == Candidate && !now.pre && was.role == Follower { // who campaigns by himself is a pre-candidate first
		g.elect.after = fmt.Sprintf("node %d handed over", g.nodeOf(was.leader))
	}
	if now.leader != 0 {
		g.elect.after = ""
	}
}

func (g *Group) whyWon() string {
	if g.elect.after == "" {
		return "there was no leader"
	}
	return g.elect.after
}

func (g *Group) whyLost(was, now raftStatus) string {
	switch {
	case g.lead.why != "":
		return g.lead.why
	case now.leader != 0:
		return fmt.Sprintf("node %d took over", g.nodeOf(now.leader))
	case now.term != was.term:
		return "another node campaigned"
	}
	return "most replicas did not answer"
}
