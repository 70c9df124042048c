package console

import (
	"fmt"
	"strings"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/advice"
	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

// health summarizes the health of the cluster.
type health struct {
	Level    string   `json:"level"`
	Sentence string   `json:"sentence"`
	Advice   []string `json:"advice"` // as kvcli status prints it
	Details  []string `json:"details"`
	// The following fields come from the core's leader.
	Problems []problemRow `json:"problems"`
	Survived []string     `json:"survived"` // failures that the cluster survives; see kv.Status.Survival
	Fatal    []string     `json:"fatal"`
	Backup   *backupRow   `json:"backup"` // nil if no backup has been reported
}

// backupRow describes the newest restorable point. It omits the destination, which only
// administrators need.
type backupRow struct {
	Age float64 `json:"age"` // in ms
}

type problemRow struct {
	Sort  string `json:"sort"`
	Count int    `json:"count"`
}

// These are the health levels.
const (
	levelGood    = "good"
	levelWarning = "warning" // degraded, but no data is known to be unavailable
	levelBad     = "bad"
)

func (s *survey) health(partitions []partitionRow) health {
	h := health{Level: levelWarning, Advice: s.advice(), Details: s.problemDetails()}
	findings, leaderless := s.findings(partitions)
	switch {
	case s.self.ID == 0:
		h.Sentence = sentence("Waiting", append([]string{"this node is starting, or is waiting for the other nodes of its cluster"}, findings...))
	case s.status == nil:
		h.Level = levelBad
		h.Sentence = sentence("Unavailable", append([]string{"the core has no reachable leader"}, findings...))
	case leaderless > 0:
		h.Level = levelBad
		h.Sentence = sentence("Partly unavailable", findings)
	case len(findings) > 0:
		h.Sentence = sentence("Degraded", findings)
	case len(h.Details) > 0:
		h.Sentence = sentence("Degraded", h.Details[:1])
		h.Details = h.Details[1:]
	default:
		h.Level = levelGood
		h.Sentence = "Healthy: every node responds, and every partition has a leader and all its replicas."
	}
	if age := s.topology.Age; s.status == nil && age != 0 {
		stale := fmt.Sprintf("the partition map and sizes are stale: last confirmed %v ago", age.Round(time.Second))
		h.Details = append([]string{stale}, h.Details...)
	}
	if s.status != nil && s.status.Upgrade != "" {
		h.Details = append(h.Details, s.status.Upgrade)
	}
	if s.status != nil {
		h.Survived, h.Fatal = s.status.Survival()
		if b := s.status.Backup; b != nil {
			h.Backup = &backupRow{Age: millis(b.Age)}
		}
		for _, p := range s.status.Problems {
			h.Problems = append(h.Problems, problemRow(p))
		}
	}
	return h
}

func (s *survey) advice() []string {
	switch {
	case s.status != nil:
		return advice.On(s.status, s.links())
	case s.self.ID == 0 || len(s.topology.Partitions) == 0: // nothing is known of a cluster
		return nil
	}
	return advice.On(client.Internal.OutageStatus(s.topology, s.reports()), s.links())
}

// findings returns the clauses of the health sentence, which name the unresponsive nodes and count
// the affected partitions. It also returns the number of partitions without a leader.
func (s *survey) findings(partitions []partitionRow) (clauses []string, leaderless int) {
	var unresponsive []string
	for _, m := range s.members {
		if m.activity == nil {
			unresponsive = append(unresponsive, nodeName(m.NodeInfo))
		}
	}
	for i := range partitions {
		if partitions[i].Leader == 0 {
			leaderless++
		}
	}
	add := func(n int, one, many string) {
		if n == 1 {
			clauses = append(clauses, one)
		} else if n > 1 {
			clauses = append(clauses, fmt.Sprint(n, " ", many))
		}
	}
	add(len(unresponsive), strings.Join(unresponsive, "")+" does not respond",
		fmt.Sprintf("of %d nodes do not respond", len(s.members)))
	add(leaderless, "1 partition has no leader", "partitions have no leader")
	if s.status != nil {
		add(s.status.Partitions.UnderReplicated, "1 partition lacks a replica", "partitions lack a replica")
	}
	return clauses, leaderless
}

// problemDetails returns the problems that the nodes and the core's leader report.
func (s *survey) problemDetails() []string {
	var all []string
	links := s.links()
	for _, m := range s.members {
		name := nodeName(m.NodeInfo)
		if m.activity == nil {
			failure := name + ": " + m.failure
			if by := links.ReachedBy(m.ID); len(by) > 0 {
				failure += ", but it is reachable from " + linkmap.Named(by)
			}
			all = append(all, failure)
		}
		if trouble := m.activity.GetTrouble(); trouble != "" && m.ID != 0 {
			all = append(all, name+": "+trouble)
		}
		for _, fault := range m.activity.GetStatus().GetFaulty() {
			all = append(all, name+": "+fault)
		}
	}
	all, _ = head(all, listedMax)
	all = append(all, linkmap.Describe(linkmap.Unreported(links.Broken(), s.status))...)
	if s.status != nil {
		all = append(all, s.status.Unhealthy...)
	}
	return all
}

func nodeName(n kv.NodeInfo) string {
	if n.ID == 0 {
		return "the node at " + n.Address
	}
	return fmt.Sprint("node ", n.ID)
}

func sentence(verdict string, clauses []string) string {
	return verdict + ": " + strings.Join(clauses, "; ") + "."
}
