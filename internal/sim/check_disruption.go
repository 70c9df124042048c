package sim

import (
	"maps"
	"slices"

	"github.com/kvd-db/kvd/kv"
)

// Budget bounds the disruption that a scenario's faults may cause.
type Budget struct {
	Judged    bool
	Failures  int // requests that end without a definite response
	Elections int // leaders elected, in any one partition
}

// spending is the part of its Budget that a run has used during the fault phase.
type spending struct {
	failures  int
	elections map[kv.PartitionID]int
}

// spendElection counts a new leader against the budget.
func (w *World) spendElection(p kv.PartitionID) {
	if w.phase.calm || w.phase.endOf == 0 {
		return
	}
	if w.spent.elections == nil {
		w.spent.elections = map[kv.PartitionID]int{}
	}
	w.spent.elections[p]++
	if b := w.cfg.Limits.Budget; b.Judged {
		w.hist.counts["most leader changes"] = slices.Max(slices.Collect(maps.Values(w.spent.elections)))
		if n := w.spent.elections[p]; n > b.Elections {
			w.violate("leader changes", "", "partition %d has had %d new leaders, the budget is %d", p, n, b.Elections)
		}
	}
}

// spendRequest counts a failed request against the budget. Conflicts and failed comparisons are
// definite responses, and do not count.
func (w *World) spendRequest(c *client, err *kv.Error) {
	b := w.cfg.Limits.Budget
	if !b.Judged || err == nil || w.phase.calm {
		return
	}
	switch err.Kind {
	case kv.Timeout, kv.Unavailable, kv.Ambiguous, kv.NotLeader, kv.StaleTerm, kv.Internal:
		w.spent.failures++
		if w.spent.failures > b.Failures {
			w.violate("failed requests", "", "%d requests have failed, the budget is %d; client %d was told: %v", w.spent.failures, b.Failures, c.id, err)
		}
	}
}
