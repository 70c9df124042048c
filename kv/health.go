package kv

import "time"

// The sorts of problems in a Status. They are the values of the label "sort" of the metric
// kvd_problems, and alert rules name them.
const (
	ProblemNodes           = "nodes"
	ProblemUnavailable     = "unavailable partitions"
	ProblemUnderReplicated = "under-replicated partitions"
	ProblemDamaged         = "damaged replicas"
	ProblemRepairs         = "repairs"
	ProblemTroubles        = "troubles" // a step of placement has failed
	ProblemQuotas          = "keyspaces"
	ProblemDomains         = "failure domains"
	ProblemHistory         = "history"
	ProblemFeeds           = "stalled feeds"
	ProblemCertificates    = "certificates"
	ProblemClusterTime     = "cluster time"
	ProblemUnresolved      = "unresolved transactions"
	ProblemSpace           = "disk space"
)

// ProblemSorts lists all sorts of problems that this program reports.
func ProblemSorts() []string {
	return []string{
		ProblemNodes, ProblemUnavailable, ProblemUnderReplicated, ProblemDamaged, ProblemRepairs, ProblemTroubles, ProblemQuotas,
		ProblemDomains, ProblemHistory, ProblemFeeds, ProblemCertificates, ProblemClusterTime, ProblemUnresolved, ProblemSpace,
	}
}

// FeedStalledAfter is how long a watch may make no progress before that is a problem. It is several
// times as long as an election, and as FeedWaitMax.
const FeedStalledAfter = 10 * time.Second

// Problem is one condition that a node has found.
type Problem struct {
	Sort string
	Text string // a sentence with the cause and the remedy
}

// ProblemCount is the number of problems of one sort.
type ProblemCount struct {
	Sort  string
	Count int
}

// TierNode is the Tier of the Losses that are single nodes.
const TierNode = "node"

// Losses says for the failure domains of one tier whether every partition would keep a quorum if
// that domain failed now, in addition to the nodes that are silent already.
type Losses struct {
	Tier     string   // TierNode, or a name in the nodes' localities, such as "zone"
	Survived []string // "node 2", or a locality down to the tier: "region=eu,zone=a"
	Fatal    []string
}

// Survival summarizes Status.Losses for people. A tier whose domains are all alike is given as
// "any zone", and the domains of other tiers by name.
func (s *Status) Survival() (survived, fatal []string) {
	for _, l := range s.Losses {
		switch {
		case len(l.Fatal) == 0 && len(l.Survived) > 1:
			survived = append(survived, "any "+l.Tier)
		case len(l.Survived) == 0 && len(l.Fatal) > 1:
			fatal = append(fatal, "any "+l.Tier)
		default:
			survived, fatal = append(survived, l.Survived...), append(fatal, l.Fatal...)
		}
	}
	return survived, fatal
}
