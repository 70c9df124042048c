package core

import (
	"maps"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Records is the part of the core's state that survives recovery from a lost majority (see package
// recovery). It excludes events and work in progress: keyspace creations, drops, splits, and node
// duties.
type Records struct {
	Cluster       uint64
	Version       kv.Version
	Revision      kv.Revision
	Bound         kv.Timestamp
	Replicas      int // target number of voters of a data partition
	VotersMin     int // lower limit for that target, however few nodes remain
	Voters        int // target number of voters of the system partition
	NextNode      kv.NodeID
	NextKeyspace  kv.KeyspaceID
	NextPartition kv.PartitionID
	Nodes         []kv.NodeInfo           // sorted by ID
	Keyspaces     []kv.Keyspace           // sorted by ID; excludes dropped keyspaces
	Users         []kv.User               `json:",omitempty"`
	Quotas        map[kv.KeyspaceID]int64 `json:",omitempty"`
	Partitions    []kv.Descriptor         `json:",omitempty"`
	History
}

// History holds what a recovery must keep besides the records: the forward steps of cluster time,
// the saved lost writes, and the automatic compaction settings and etcd users of the keyspaces.
type History struct {
	TimeSteps   []kv.TimeStep                       `json:",omitempty"`
	TimeDoubts  []kv.TimeStep                       `json:",omitempty"`
	LostWrites  []kv.LostWrite                      `json:",omitempty"`
	Compactions map[kv.KeyspaceID]kv.AutoCompaction `json:",omitempty"`
	EtcdAuth    []kv.KeyspaceEtcdAuth               `json:",omitempty"`
	// Automatic lists the partitions that may merge with the one before them without a request.
	Automatic    []kv.PartitionID `json:",omitempty"`
	Restrictions []kv.Restriction `json:",omitempty"`
	// DroppedEtcdAuth keeps the etcd ports of dropped keyspaces closed to anonymous clients.
	DroppedEtcdAuth []DroppedEtcdAuth `json:",omitempty"`
}

// Records exports the applied state. It returns nil if the cluster is not initialized.
func (m *Machine) Records() *Records {
	s := m.state
	if s.cluster == nil {
		return nil
	}
	r := &Records{
		Cluster:       s.cluster.ID,
		Version:       s.version,
		Revision:      s.revision,
		Bound:         s.bound,
		Replicas:      s.cluster.Replicas,
		Voters:        s.cluster.Voters,
		NextNode:      s.ids.Node,
		NextKeyspace:  s.ids.Keyspace,
		NextPartition: s.ids.Partition,
		Nodes:         m.state.nodeList(),
		VotersMin:     s.baseVoters(),
	}
	r.TimeSteps = slices.Clone(s.time.steps)
	r.TimeDoubts = slices.Clone(s.time.doubts)
	s.keyspaces.Ascend(func(k keyspaceRecord) bool {
		if !k.dropped() {
			r.Keyspaces = append(r.Keyspaces, k.Keyspace)
		}
		return true
	})
	r.LostWrites = append(r.LostWrites, s.drops.lost...)
	for _, name := range sortedKeys(s.users) {
		r.Users = append(r.Users, s.users[name])
	}
	r.EtcdAuth = s.etcdAuthList()
	r.DroppedEtcdAuth = s.awaitingSuccessor()
	r.Restrictions = s.restrictionList()
	r.Automatic = slices.Sorted(maps.Keys(s.automatic))
	if len(s.compactions) > 0 {
		r.Compactions = maps.Clone(s.compactions)
	}
	if len(s.quotas) > 0 {
		r.Quotas = maps.Clone(s.quotas)
	}
	s.partitions.Ascend(func(d *kv.Descriptor) bool {
		if !s.dropped(d) {
			r.Partitions = append(r.Partitions, *d)
		}
		return true
	})
	return r
}

// Advance raises the bound by a margin beyond both itself and now. It records as steps the parts of that
// raise which must not count toward TTLs (rule T6).
func (r *Records) Advance(now kv.Timestamp, margin time.Duration) {
	r.Bound = max(r.Bound, now).Add(margin)
	lead := r.Bound.Sub(now)
	at := r.Bound.Add(-kv.DoubtGap) // as in recordTime.apply
	t := timeRecord{steps: slices.Clone(r.TimeSteps), doubts: slices.Clone(r.TimeDoubts)}
	if t.inDoubt() { // the raise accepts the outage, as far as the wall clock still shows it
		last := t.doubts[len(t.doubts)-1]
		t.endDoubts(at, min(last.By, max(now.Sub(last.Bound), 0)), 0)
	}
	if lead > duration(boundLeadMax) { // cluster time waits for a smaller lead to pass
		t.addStep(kv.TimeStep{Bound: at, By: lead})
	}
	r.TimeSteps = t.steps
	r.TimeDoubts = nil
}

// Keys returns all system keys of a core that contains exactly these records, except for the doubts,
// which Advance ends. It returns an error if Load would reject the keys.
func (r *Records) Keys() ([]Write, error) {
	s := newState()
	s.putCluster(&clusterRecord{ID: r.Cluster, Replicas: r.Replicas, Voters: r.Voters})
	s.put(keyIDs, appendIDs(nil, idsRecord{Node: r.NextNode, Keyspace: r.NextKeyspace, Partition: r.NextPartition}))
	s.put(keyRevision, appendNumber(nil, uint64(r.Revision)))
	s.putBound(r.Bound)
	(&raiseVersion{Version: r.Version}).apply(s)
	// Without this minimum, two surviving nodes would drop one of their two replicas.
	if r.Version >= sinceVotersMin {
		s.put(keyVotersMin, appendNumber(nil, uint64(r.VotersMin)))
	}
	if len(r.TimeSteps) > 0 {
		for _, x := range r.TimeSteps {
			s.time.addStep(x)
		}
		s.time.mergeSteps(r.Version, r.Bound)
		s.time.addUnverified(kv.TimeRange{From: 1, To: r.Bound}) // all earlier time counts as unverified
		s.putTime()
	}
	for _, n := range r.Nodes {
		s.putNode(n)
		if n.Replaced {
			s.putReplaced(n.ID, r.Bound)
		}
	}
	for _, k := range r.Keyspaces {
		s.putKeyspace(keyspaceRecord{Keyspace: k, Phase: phaseReady})
		s.putQuota(k.ID, r.Quotas[k.ID])
		s.putCompaction(k.ID, r.Compactions[k.ID])
	}
	if len(r.LostWrites) > 0 {
		s.drops.lastLost = r.LostWrites[0].Seq - 1
		(&saveLost{Writes: r.LostWrites}).apply(s)
	}
	for _, u := range r.Users {
		s.putUser(u)
	}
	for _, x := range r.Restrictions {
		s.putRestriction(x)
	}
	for _, k := range r.EtcdAuth {
		s.putEtcdAuth(k)
	}
	for i, x := range r.DroppedEtcdAuth {
		s.putFormer(uint64(i+1), formerKeyspace{Keyspace: x.Keyspace, etcd: x.Auth})
	}
	for i := range r.Partitions {
		s.putPartition(&r.Partitions[i])
	}
	for _, p := range r.Automatic {
		if _, ok := s.partition(p); ok {
			s.putAutomatic(p)
		}
	}
	return s.out, New(Options{}, nil).Load(func(yield func(string, []byte) bool) {
		for _, w := range s.out {
			if !yield(w.Key, w.Value) {
				return
			}
		}
	})
}

// Time returns the approximate time at which the applied state was current. It is derived from the
// bound, which the oracle keeps slightly ahead of the clock.
func (m *Machine) Time() kv.Timestamp {
	return kv.MakeTimestamp(max(m.state.bound.UnixMillis()-windowMin, 0), 0)
}
