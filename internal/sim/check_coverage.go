package sim

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/internal/wal"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/replication"
)

// situation is a state of the cluster that once exposed a bug.
type situation string

const (
	grantOutsideCore    situation = "a node without a replica of the core receives timestamps"
	coreDamaged         situation = "a replica of the core is found damaged"
	coreChangesReplicas situation = "the core's leader changes the core's replicas after damage"
	damagedWhileRunning situation = "a running replica is found damaged"
	scanAheadOfLeader   situation = "a leader receives a scan at a timestamp that it has not observed"
	commitWithoutTime   situation = "a client commits before it has observed a timestamp"
	drawsFillPartition  situation = "abandoned timestamp requests fill a partition"

	duplicateMeetsFullDisk situation = "a full disk refuses one of two copies of a commit"
)

// reached counts the situations of a run, so that a regression test can require one. Its methods
// only observe: they schedule no events and use no randomness, so they do not affect the digest.
type reached map[situation]int

func (r reached) countIf(x situation, happened bool) {
	if happened {
		r[x]++
	}
}

func (r reached) message(p *process, m *node.Message) {
	if m.TimestampGrant != nil {
		_, has := p.applier.engine.Replica(kv.SystemPartition)
		r.countIf(grantOutsideCore, !has)
	}
}

// fault takes an element of node.Effects.Faulty.
func (r reached) fault(p *process, description string) {
	var id kv.PartitionID
	if _, err := fmt.Sscanf(description, "partition %d:", &id); err == nil {
		_, ran := p.log.places[id]
		r.countIf(damagedWhileRunning, ran)
		r.countIf(coreDamaged, id == kv.SystemPartition)
	}
}

func (r reached) appended(p *process, a *replication.Append) {
	changes := func(e wal.Entry) bool { return e.Type == uint8(raftpb.EntryConfChangeV2) }
	if a.Partition() == kv.SystemPartition && slices.ContainsFunc(a.Log.Entries, changes) {
		_, _, leads := p.lease(kv.SystemPartition)
		r.countIf(coreChangesReplicas, leads && r[coreDamaged] > 0)
	}
}

func (r reached) request(n *node.Node, q *kv.Request) {
	r.countIf(commitWithoutTime, q.Commit != nil && q.Commit.AsOf == 0)
	if q.Scan != nil && q.Scan.Timestamp > n.Observed() {
		_, _, leads := n.Lease(q.Partition)
		r.countIf(scanAheadOfLeader, leads)
	}
}

func (r reached) load(gauges []node.Gauge) {
	var requests node.Gauge
	for _, g := range gauges {
		switch g.Name {
		case "pending requests of a partition":
			requests = g
		case "timestamp requests of a partition":
			limit := g.Max / 2 // partition.Options.RequestsMax
			r.countIf(drawsFillPartition, g.Now >= limit && requests.Now < limit)
		}
	}
}
