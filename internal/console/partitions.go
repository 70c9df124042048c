package console

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

type partitionRow struct {
	ID       kv.PartitionID `json:"id"`
	Keyspace string         `json:"keyspace"` // empty for the core
	Bucket   string         `json:"bucket"`   // set in a hash keyspace
	Start    string         `json:"start"`    // an empty Start or End is unbounded
	End      string         `json:"end"`
	Leader   kv.NodeID      `json:"leader"` // 0 if there is no leader
	Voters   []kv.NodeID    `json:"voters"`
	Learners []kv.NodeID    `json:"learners"`
	Keys     int64          `json:"keys"`
	Bytes    int64          `json:"bytes"`
	Requests int            `json:"requests"` // per second
	Trouble  string         `json:"trouble"`
	Skew     string         `json:"skew"`
	SkewKey  string         `json:"skewKey"`
	Reason   string         `json:"reason"` // the running move, or else the latest one, with its cause

	keyspaceID kv.KeyspaceID
	internal   bool
}

func (s *survey) partitionRows(keys keyPrinter) []partitionRow {
	claimed, up := s.claimedLeaders(), s.nodesUp()
	rows := make([]partitionRow, len(s.topology.Partitions))
	for i, p := range s.topology.Partitions {
		row := newPartitionRow(p.Descriptor, keys)
		row.Leader = claimed[row.ID]
		row.Keys = p.Keys
		row.Bytes = p.Bytes
		if s.status != nil {
			// Use the leader that the core reports if it is up, because it may be unreachable only
			// from this node.
			if up[p.Leader] {
				row.Leader = cmp.Or(row.Leader, p.Leader)
			}
			if d := p.Detail; d != nil {
				row.Requests = d.Requests
				row.Trouble = d.Trouble
				row.Skew = d.Skew.String()
				row.SkewKey = keys.key(d.SkewKey)
				row.Reason = d.Reason
			}
		}
		row.applyLiveness(up)
		rows[i] = row
	}
	return rows
}

func newPartitionRow(d *kv.Descriptor, keys keyPrinter) partitionRow {
	k := keys.keyspace(d.Keyspace)
	row := partitionRow{
		ID: d.Partition, Keyspace: k.Name, Start: keys.key(d.Span.Start),
		End: keys.key(d.Span.End), keyspaceID: k.ID, internal: k.Own(),
	}
	if k.Scheme == kv.SchemeHash {
		var prefix [kv.KeyspacePrefixBytes + kv.BucketBytes]byte // the first bucket's start key may omit the bucket
		copy(prefix[:], d.Span.Start)
		row.Bucket = fmt.Sprint(binary.BigEndian.Uint16(prefix[kv.KeyspacePrefixBytes:]))
	}
	for _, r := range d.Replicas {
		if r.Role == kv.RoleVoter {
			row.Voters = append(row.Voters, r.Node)
		} else {
			row.Learners = append(row.Learners, r.Node)
		}
	}
	slices.Sort(row.Voters)
	return row
}

// applyLiveness updates Leader and Trouble according to which nodes are up. It clears a leader that
// has no majority, because that leader may not have stepped down yet.
func (p *partitionRow) applyLiveness(up map[kv.NodeID]bool) {
	n := 0
	for _, voter := range p.Voters {
		if up[voter] {
			n++
		}
	}
	switch {
	case n <= len(p.Voters)/2:
		p.Leader = 0
		p.Trouble = fmt.Sprintf("no leader: %d of %d voters up", n, len(p.Voters))
	case p.Leader == 0:
		p.Trouble = "no leader"
	case n < len(p.Voters):
		p.Trouble = fmt.Sprintf("%d of %d voters up", n, len(p.Voters))
	}
}

// claimedLeaders returns, for each partition, the node that claims leadership in the highest term.
func (s *survey) claimedLeaders() map[kv.PartitionID]kv.NodeID {
	leaders, terms := map[kv.PartitionID]kv.NodeID{}, map[kv.PartitionID]uint64{}
	for _, m := range s.members {
		for _, r := range m.activity.GetStatus().GetReplicas() {
			if p := kv.PartitionID(r.GetPartition()); r.GetRole() == roleLeader && r.GetTerm() >= terms[p] {
				leaders[p] = m.ID
				terms[p] = r.GetTerm()
			}
		}
	}
	return leaders
}

// nodesUp returns the nodes that responded or that the core's leader considers live.
func (s *survey) nodesUp() map[kv.NodeID]bool {
	up := map[kv.NodeID]bool{}
	for _, m := range s.members {
		up[m.ID] = m.activity != nil
	}
	if s.status != nil {
		for _, r := range s.status.Nodes {
			up[r.Info.ID] = up[r.Info.ID] || r.Liveness == kv.NodeLive
		}
	}
	return up
}

// partitionList holds the partitions that one viewer requested.
type partitionList struct {
	Rows     []*partitionRow `json:"rows"`
	Matching int             `json:"matching"`
	Total    int             `json:"total"`
}

// partitionOrders maps the name of each sort order to its comparison. Ties stay in key order.
var partitionOrders = map[string]func(a, b *partitionRow) int{
	"busiest": func(a, b *partitionRow) int {
		return cmp.Or(cmp.Compare(b.urgency(), a.urgency()), cmp.Compare(b.Requests, a.Requests))
	},
	"largest": func(a, b *partitionRow) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"keys":    func(_, _ *partitionRow) int { return 0 },
}

// urgency ranks partitions with problems first. They receive few requests, so sorting by load alone
// would list them last. Internal partitions come last, unless they are really busy.
func (p *partitionRow) urgency() int {
	const sweepsMax = 10 // requests per second that expiry sweeps cause in an idle cluster, with a margin
	switch {
	case p.Leader == 0:
		return 2
	case p.Trouble != "":
		return 1
	case p.internal && p.Requests <= sweepsMax:
		return -1
	}
	return 0
}

// choosePartitions returns the first listedMax partitions, in the given order, that match every
// word of filter.
func choosePartitions(all []partitionRow, filter string, order func(a, b *partitionRow) int) partitionList {
	words := strings.Fields(filter)
	var rows []*partitionRow
	for i := range all {
		if !slices.ContainsFunc(words, func(word string) bool { return !all[i].matches(word) }) {
			rows = append(rows, &all[i])
		}
	}
	slices.SortStableFunc(rows, order)
	first, _ := head(rows, listedMax)
	return partitionList{Rows: first, Matching: len(rows), Total: len(all)}
}

func (p *partitionRow) matches(word string) bool {
	field, value, _ := strings.Cut(word, ":")
	switch n, err := strconv.ParseUint(value, 10, 64); {
	case err != nil:
	case field == "id":
		return p.ID == kv.PartitionID(n)
	case field == "leader":
		return p.Leader == kv.NodeID(n)
	case field == "node":
		return slices.Contains(p.Voters, kv.NodeID(n)) || slices.Contains(p.Learners, kv.NodeID(n))
	}
	texts := []string{cmp.Or(p.Keyspace, "core"), p.Start, p.End, p.Trouble, p.Skew, p.SkewKey}
	return word == strconv.FormatUint(uint64(p.ID), 10) ||
		slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, word) })
}
