package console

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// snapshotFresh is how long a snapshot is reused. It is slightly shorter than the page's refresh
// interval.
const snapshotFresh = 1900 * time.Millisecond

// snapshot holds a survey and the data derived from it, shared by all viewers.
type snapshot struct {
	survey     *survey
	keys       keyPrinter
	partitions []partitionRow        // all partitions, in key order
	keyless    func() []partitionRow // the same without their keys
	overview   overview              // omits partitions, which each viewer filters
}

// overview holds the page's data about the state of the cluster. Times and durations are in
// milliseconds.
type overview struct {
	Node       kv.NodeID `json:"node"` // the serving node; 0 if it has no cluster yet
	Cluster    string    `json:"cluster"`
	ClusterID  uint64    `json:"cluster_id,string"` // the same in decimal, as kvcli status prints it
	CoreLeader kv.NodeID `json:"coreLeader"`        // 0 if none responded; partition load is then unknown
	// Age of the map and sizes if the core has no leader; 0 if unknown.
	StaleAge     float64         `json:"staleAge"`
	Health       health          `json:"health"`
	Nodes        []nodeRow       `json:"nodes"`
	Keyspaces    []keyspaceRow   `json:"keyspaces"`
	Partitions   partitionList   `json:"partitions"`
	HotKeys      []hotKeyRow     `json:"hotKeys"`
	Slow         []slowRow       `json:"slow"`
	Clients      []clientRow     `json:"clients"`
	Transactions transactionList `json:"transactions"`
	Watchers     watcherList     `json:"watchers"`
	Events       []eventRow      `json:"events"`
	Users        []userRow       `json:"users"`     // nil if unknown
	Unchecked    bool            `json:"unchecked"` // the node accepts unencrypted connections, which bypass grants
	Hidden       string          `json:"hidden"`    // the reason why keys are hidden from this viewer, or ""
}

// snapshot returns the current snapshot. If no node provides a topology, it keeps the previous one
// and adds to its age, unless that age was unknown.
func (c *Console) snapshot() *snapshot {
	return c.snapshots.get(snapshotFresh, func(old *snapshot) *snapshot {
		s := c.survey()
		if s.topology == nil && old != nil {
			t := *old.survey.topology
			if t.Age != 0 || old.survey.status != nil {
				t.Age += s.at.Sub(old.survey.at)
			}
			s.topology = &t
			s.events = old.survey.events
		}
		s.topology = cmp.Or(s.topology, &kv.Topology{})
		return c.describe(s)
	})
}

func (c *Console) describe(s *survey) *snapshot {
	keys := newKeyPrinter(s.topology.Keyspaces)
	partitions := s.partitionRows(keys)
	o := overview{
		Node: s.self.ID, Health: s.health(partitions), Nodes: s.nodeRows(partitions),
		Keyspaces: s.keyspaceRows(partitions, c.node.Quotas()),
		HotKeys:   s.hotKeyRows(keys), Slow: s.slowRows(keys), Clients: s.clientRows(),
		Transactions: s.transactionList(keys), Watchers: s.watcherList(keys), Events: s.eventRows(),
		Users: userRows(c.node.Policy()), Unchecked: c.allowsPlaintext(),
	}
	if id := s.topology.ClusterID; id != 0 {
		o.Cluster = fmt.Sprintf("%016x", id)
		o.ClusterID = id
	}
	if s.status != nil {
		o.CoreLeader = s.status.CoreLeader
	} else {
		o.StaleAge = millis(s.topology.Age)
	}
	keyless := sync.OnceValue(func() []partitionRow { return partitionsWithoutKeys(partitions) })
	return &snapshot{survey: s, keys: keys, partitions: partitions, keyless: keyless, overview: o}
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

type nodeRow struct {
	ID       kv.NodeID `json:"id"`
	Address  string    `json:"address"`
	Locality string    `json:"locality"`
	State    string    `json:"state"`
	Answers  bool      `json:"answers"`
	Older    bool      `json:"older"` // the node serves no console, so it reports no version or rates
	Core     bool      `json:"core"`
	Version  string    `json:"version"`
	Uptime   float64   `json:"uptime"`
	Leaders  int       `json:"leaders"`
	Replicas int64     `json:"replicas"`
	Rated    bool      `json:"rated"` // Reads and Writes are known
	Reads    float64   `json:"reads"` // successful read requests per second; likewise Writes
	Writes   float64   `json:"writes"`
	CPU      int       `json:"cpu"` // usage in thousandths of the node's CPU allowance
	DiskFree int64     `json:"diskFree"`
	DiskSize int64     `json:"diskSize"` // 0 if unknown
	Links    []string  `json:"links"`    // notes on its broken outgoing links

	RoundTrips *roundTrips `json:"roundTrips"` // nil if unknown
}

// roundTrips is a kv.NodeRoundTrips in milliseconds.
type roundTrips struct {
	Core     float64 `json:"core"`
	Majority float64 `json:"majority"`
	Farthest float64 `json:"farthest"`
}

func roundTripsOf(t *kv.NodeRoundTrips) *roundTrips {
	if t == nil {
		return nil
	}
	return &roundTrips{Core: millis(t.Core), Majority: millis(t.Majority), Farthest: millis(t.Farthest)}
}

func (s *survey) nodeRows(partitions []partitionRow) []nodeRow {
	leaders, reports := map[kv.NodeID]int{}, map[kv.NodeID]kv.NodeReport{}
	for i := range partitions {
		leaders[partitions[i].Leader]++
	}
	if s.status != nil {
		for _, r := range s.status.Nodes {
			reports[r.Info.ID] = r
		}
	}
	var rows []nodeRow
	notes := linkNotes(s.links().Broken())
	for _, m := range s.members {
		a, r := m.activity, reports[m.ID]
		if a == nil || r.Liveness != kv.NodeLive { // its last report to the core is out of date
			r = kv.NodeReport{Liveness: r.Liveness, Duty: r.Duty}
		}
		rows = append(rows, nodeRow{
			ID: m.ID, Address: m.Address, Locality: m.Locality, State: m.state(r),
			Answers: a != nil, Older: m.older, Core: m.Core,
			Version: a.GetVersion(), Uptime: millis(time.Duration(a.GetUptimeNanos())),
			Leaders: leaders[m.ID], Replicas: a.GetReplicas(),
			Rated: a.GetRatesCountSuccesses(), Reads: a.GetReadsPerSecond(), Writes: a.GetWritesPerSecond(),
			CPU: r.CPU, DiskFree: r.Disk.Free, DiskSize: r.Disk.Total,
			Links: notes[m.ID], RoundTrips: roundTripsOf(r.RoundTrips),
		})
	}
	return rows
}

// state returns a short label for a node's state, based on its own response and on the report r
// from the core's leader, which may be empty.
func (m *member) state(r kv.NodeReport) string {
	switch {
	case m.activity == nil && r.Liveness != kv.NodeDead:
		return "no response"
	case m.activity != nil && m.activity.GetStatus().GetInfo().GetId() == 0:
		return "starting"
	case m.activity.GetTrouble() != "":
		return "not serving"
	case r.Liveness > kv.NodeLive:
		return r.Liveness.String()
	case m.activity.GetStatus().GetDraining():
		return "draining"
	case r.Duty != kv.DutyActive:
		return r.Duty.String()
	}
	return "live"
}

type keyspaceRow struct {
	Name       string `json:"name"`
	Scheme     string `json:"scheme"`
	Partitions int    `json:"partitions"`
	Leaderless int    `json:"leaderless"` // partitions, whose sizes are stale and whose load is unknown
	Keys       int64  `json:"keys"`
	Bytes      int64  `json:"bytes"`
	Requests   int    `json:"requests"`  // per second
	Quota      int64  `json:"quota"`     // bytes; 0 means no quota
	QuotaUsed  int64  `json:"quotaUsed"` // bytes counted against the quota
	Internal   bool   `json:"internal"`
	// The following fields are those of kv.Tolerance. Replicas is 0 if they are unknown.
	Replicas  int    `json:"replicas"`
	Failures  int    `json:"failures"`
	LimitedBy string `json:"limitedBy"`
}

func (s *survey) keyspaceRows(partitions []partitionRow, quotas []kv.Quota) []keyspaceRow {
	rows, byID := make([]keyspaceRow, len(s.topology.Keyspaces)), map[kv.KeyspaceID]*keyspaceRow{}
	tolerances := map[string]kv.Tolerance{}
	if s.status != nil {
		for _, t := range s.status.Tolerances() {
			tolerances[t.Keyspace] = t
		}
	}
	for i, k := range slices.SortedFunc(slices.Values(s.topology.Keyspaces), usersFirst) {
		t := tolerances[k.Name]
		rows[i] = keyspaceRow{
			Name: k.Name, Scheme: k.Scheme.String(), Internal: k.Own(), Replicas: t.Replicas,
			Failures: t.Failures, LimitedBy: t.LimitedBy,
		}
		byID[k.ID] = &rows[i]
	}
	for _, p := range partitions {
		if k := byID[p.keyspaceID]; k != nil {
			k.Partitions++
			k.Keys += p.Keys
			k.Bytes += p.Bytes
			k.Requests += p.Requests
			if p.Leader == 0 {
				k.Leaderless++
			}
		}
	}
	for _, q := range quotas {
		if k := byID[q.Keyspace]; k != nil {
			k.Quota = q.BytesMax
			k.QuotaUsed = q.Bytes
		}
	}
	return rows
}

type userRow struct {
	Name   string     `json:"name"`
	Grants []grantRow `json:"grants"`
	Tokens int        `json:"tokens"` // number of tokens
}

type grantRow struct {
	Verb     string `json:"verb"`
	Keyspace string `json:"keyspace"`
	Prefix   string `json:"prefix"`
}

func userRows(p *kv.Policy) []userRow {
	if p == nil {
		return nil
	}
	keys := newKeyPrinter(p.Keyspaces)
	var rows []userRow
	for _, u := range p.Users {
		row := userRow{Name: u.Name, Tokens: len(u.Tokens)}
		for _, g := range u.Grants {
			row.Grants = append(row.Grants, grantRow{
				Verb: g.Verb.String(), Keyspace: keys.keyspace(g.Keyspace).Name, Prefix: printKey(g.Prefix),
			})
		}
		rows = append(rows, row)
	}
	return rows
}
