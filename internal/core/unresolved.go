package core

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

const (
	// unresolvedMax is the age at which an unresolved transaction or a pending drop makes the
	// status unhealthy. By then, requests that wait for the same locks have failed with the default
	// timeout.
	unresolvedMax = kv.RequestTimeoutDefault
	// unresolvedTTL is how long a TransactionReport stays valid. It spans four report intervals.
	unresolvedTTL = kv.Instant(2 * time.Second)
)

// TransactionReport describes the transactions in the partitions that one event loop leads. The
// loop sends it to the core's leader only if it is not empty.
type TransactionReport struct {
	Drained    kv.PartitionID // partition whose transactions have finished after a SealOrder, or 0
	Unresolved []kv.Unresolved
}

// unresolvedReport summarizes the last report of a partition's unresolved transactions.
type unresolvedReport struct {
	count int
	age   time.Duration
	until kv.Instant
}

// TransactionReport records which partitions have drained, and which have unresolved transactions.
func (m *Machine) TransactionReport(from kv.NodeID, r *TransactionReport) {
	if m.lead != nil {
		m.lead.drops.handleReport(from, r)
	}
}

func (dr *drops) handleReport(from kv.NodeID, r *TransactionReport) {
	dr.markDrained(r.Drained)
	for i := range r.Unresolved {
		u := &r.Unresolved[i]
		if d, ok := dr.state.partition(u.Partition); ok && dr.state.phase(d) != phaseDropping {
			dr.unresolved[u.Partition] = unresolvedReport{u.Count, u.Age, dr.env.now + unresolvedTTL}
			dr.settle(from, u)
		}
	}
}

// settle tells a partition's leader which of the keyspaces that its transactions wait for have been
// deleted; only the core may decide that (rule Q5). A lost write must be saved before its lock is
// removed (rule Q6), so settle proposes to save it, and confirms it when it is reported again after
// the save.
func (dr *drops) settle(leader kv.NodeID, u *kv.Unresolved) {
	s := &kv.Settlement{Partition: u.Partition}
	for _, k := range u.Keyspaces {
		switch {
		case !dr.state.gone(k):
		case slices.Contains(dr.state.drops.drained, k):
			s.Drained = append(s.Drained, k)
		default:
			s.Undrained = append(s.Undrained, k)
		}
	}
	var unsaved []kv.LostWrite
	for _, w := range u.Lost {
		if dr.state.drops.isLost[lostWriteIDOf(&w)] || dr.state.discardable(&w) {
			s.Saved = append(s.Saved, kv.LostWrite{ID: w.ID, Key: w.Key})
		} else {
			unsaved = append(unsaved, w)
		}
	}
	if len(unsaved) > 0 && !dr.state.drops.full() {
		dr.env.propose(&saveLost{Writes: unsaved})
	}
	if len(s.Drained)+len(s.Undrained) > 0 {
		dr.env.sink.Order(leader, Order{Settle: s})
	}
}

// expireReports discards the reports that were not repeated in time.
func (dr *drops) expireReports() {
	maps.DeleteFunc(dr.unresolved, func(_ kv.PartitionID, u unresolvedReport) bool { return dr.env.now >= u.until })
}

// transactionStatus adds problems for lost writes, and for drops and transactions that take too
// long.
func (dr *drops) transactionStatus(problems *problemList) {
	if r := &dr.state.drops; len(r.lost) > 0 {
		text := fmt.Sprintf("transactions may be partially applied, because their outcome was lost with a dropped keyspace: "+
			"check their saved writes (%d) with kvcli keyspace lost-writes, then dismiss them", len(r.lost))
		if r.full() {
			text += "; there is no room for more, so further lost writes stay locked until then"
		}
		problems.add(kv.ProblemUnresolved, text)
	}
	for _, id := range sortedKeys(dr.sealing) {
		k, _ := dr.state.keyspace(id)
		if k.Sealing && time.Duration(dr.env.listened-dr.sealing[id].since) >= unresolvedMax {
			dr.sealingStatus(k, problems)
		}
	}
	for _, p := range sortedKeys(dr.unresolved) {
		if u := dr.unresolved[p]; u.age >= unresolvedMax {
			problems.addf(kv.ProblemUnresolved,
				"partition %d has had unresolved transactions for %v, %d at present: kvcli txs shows which partitions they wait for",
				p, u.age.Round(time.Second), u.count)
		}
	}
}

func (dr *drops) sealingStatus(k keyspaceRecord, problems *problemList) {
	left := dr.undrained(k, dr.sealing[k.ID])
	if len(left) == 0 {
		return
	}
	why := "has unresolved transactions"
	if dr.nodes.liveness(dr.partitions.peek(left[0]).leader) != kv.NodeLive {
		why = "has no leader"
	}
	problems.addf(kv.ProblemUnresolved, "the drop of keyspace %q is waiting for %d of its partitions, and partition %d %s: "+
		"bring back the nodes that are down or cut off, or discard the outcomes of its transactions with kvcli keyspace force-drop %s", k.Name, len(left), left[0], why, k.Name)
}
