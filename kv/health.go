package kv

import "time"

// The categories of problems in a Status. They are the values of the label "sort" of the metric
// kvd_problems, and alert rules refer to them.
const (
	ProblemNodes           = "nodes"
	ProblemUnavailable     = "unavailable partitions"
	ProblemUnderReplicated = "under-replicated partitions"
	ProblemDamaged         = "damaged replicas"
	ProblemRepairs         = "repairs"
	ProblemTroubles        = "troubles" // a placement step has failed
	ProblemQuotas          = "keyspaces"
	ProblemDomains         = "failure domains"
	ProblemHistory         = "history"
	ProblemFeeds           = "stalled feeds"
	ProblemCertificates    = "certificates"
	ProblemClusterTime     = "cluster time"
	ProblemUnresolved      = "unresolved transactions"
	ProblemSpace           = "disk space"
	ProblemMemory          = "memory"
	ProblemConnections     = "connections"
	ProblemDiverged        = "diverged replicas"
	ProblemContradicted    = "contradicted history"
	ProblemForeign         = "foreign nodes"
	ProblemBacklogs        = "backlogs" // background work is behind
	ProblemLinks           = "links"    // a broken link is relayed
	ProblemOverload        = "overload" // a node refuses requests
)

// SortAdvice is the Sort of a Problem that does no harm yet. It is listed in Status.Advice, and
// leaves the cluster healthy.
const SortAdvice = "advice"

// ProblemSorts returns all problem categories that this release reports.
func ProblemSorts() []string {
	return []string{
		ProblemNodes, ProblemUnavailable, ProblemUnderReplicated, ProblemDamaged,
		ProblemRepairs, ProblemTroubles, ProblemQuotas,
		ProblemDomains, ProblemHistory, ProblemFeeds, ProblemCertificates,
		ProblemClusterTime, ProblemUnresolved, ProblemSpace,
		ProblemMemory, ProblemConnections, ProblemDiverged, ProblemContradicted,
		ProblemForeign, ProblemBacklogs, ProblemLinks, ProblemOverload,
	}
}

// FeedStalledAfter is how long a watch may make no progress before it is reported as a problem. It
// is several times longer than both an election and FeedWaitMax.
const FeedStalledAfter = 10 * time.Second

// Problem is an unhealthy condition that a node has detected. Sort is its category, one of
// ProblemSorts or SortAdvice.
type Problem struct {
	Sort string
	Text string // a sentence with the cause and the remedy
}

// ProblemCount is the number of problems in one category.
type ProblemCount struct {
	Sort  string
	Count int
}

// TierNode is the Losses.Tier in which each failure domain is a single node.
const TierNode = "node"

// Losses classifies the failure domains of one tier. A domain is in Survived if every partition
// would keep a quorum should the domain fail now, in addition to the nodes that are already
// unresponsive. Otherwise it is in Fatal.
type Losses struct {
	Tier     string   // the level of failure domain: TierNode, or a locality key such as "zone"
	Survived []string // names of failure domains, such as "node 2" or "region=eu,zone=a"
	Fatal    []string
	// Keyspaces counts the failures that each keyspace survives. It is set only for TierNode.
	Keyspaces []Tolerance
}

// Survival summarizes Status.Losses for display. If all domains of a tier have the same result, the
// tier appears as one entry such as "any zone". The domains of other tiers are listed by name.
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
