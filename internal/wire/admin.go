package wire

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// TopologyMessage converts a kv.Topology to its protobuf message.
func TopologyMessage(t *kv.Topology) *kvpb.TopologyResponse {
	m := &kvpb.TopologyResponse{
		ClusterId: t.ClusterID, Nodes: nodeMessages(t.Nodes), Heard: uint64(t.Heard), CoreLeader: uint64(t.CoreLeader),
	}
	m.Keyspaces = keyspaceMessages(t.Keyspaces)
	m.Stale = t.Stale
	m.AgeNanos = int64(t.Age)
	m.Time = clusterTimeMessage(t.Time)
	m.Drawn = uint64(t.Drawn.Timestamp)
	m.DrawnAgeNanos = int64(t.Drawn.Age)
	m.Version = uint32(t.Version)
	m.LifetimesFrom = uint64(t.LifetimesFrom)
	m.FarthestNanos = int64(t.Farthest)
	for _, x := range t.Timelines {
		m.Timelines = append(m.Timelines, &kvpb.Timeline{Id: x.ID, Start: uint64(x.From), End: uint64(x.To)})
	}
	for _, p := range t.Partitions {
		m.Partitions = append(m.Partitions, &kvpb.PartitionInfo{
			Partition: descriptorMessage(p.Descriptor), Leader: uint64(p.Leader), Term: uint64(p.Term),
			Keys: p.Keys, Bytes: p.Bytes, Garbage: p.Garbage, Applied: uint64(p.Applied),
			Detail: detailMessage(p.Detail),
		})
	}
	return m
}

// TopologyOf is the inverse of TopologyMessage.
func TopologyOf(m *kvpb.TopologyResponse) *kv.Topology {
	t := &kv.Topology{
		ClusterID: m.GetClusterId(), Nodes: nodesOf(m.GetNodes()),
		Heard: kv.Timestamp(m.GetHeard()), CoreLeader: kv.NodeID(m.GetCoreLeader()),
		Stale: m.GetStale(), Age: time.Duration(m.GetAgeNanos()),
		Drawn:   kv.Drawn{Timestamp: kv.Timestamp(m.GetDrawn()), Age: time.Duration(m.GetDrawnAgeNanos())},
		Version: kv.Version(m.GetVersion()), Farthest: time.Duration(m.GetFarthestNanos()),
	}
	t.Keyspaces = keyspacesOf(m.GetKeyspaces())
	t.LifetimesFrom = kv.Timestamp(m.GetLifetimesFrom())
	t.Time = clusterTimeOf(m.GetTime())
	for _, x := range m.GetTimelines() {
		t.Timelines = append(t.Timelines,
			kv.Timeline{ID: x.GetId(), From: kv.Timestamp(x.GetStart()), To: kv.Timestamp(x.GetEnd())})
	}
	for _, p := range m.GetPartitions() {
		t.Partitions = append(t.Partitions, kv.PartitionInfo{
			Descriptor: descriptorOf(p.GetPartition()), Leader: kv.NodeID(p.GetLeader()), Term: kv.Term(p.GetTerm()),
			Keys: p.GetKeys(), Bytes: p.GetBytes(), Garbage: p.GetGarbage(),
			Applied: kv.LogIndex(p.GetApplied()), Detail: detailOf(p.GetDetail()),
		})
	}
	return t
}

func keyspaceMessages(all []kv.Keyspace) (ms []*kvpb.Keyspace) {
	for _, k := range all {
		ms = append(ms, &kvpb.Keyspace{
			Id: uint32(k.ID), Name: k.Name, Scheme: uint32(k.Scheme), Partitions: uint32(k.Partitions),
			RetentionNanos: int64(k.Retention), NamedScheme: kvpb.Scheme(k.Scheme),
			Recreated: uint64(k.Recreated), Replicas: int64(k.Replicas),
			FirstPartition: uint64(k.FirstPartition),
		})
	}
	return ms
}

func keyspacesOf(ms []*kvpb.Keyspace) (all []kv.Keyspace) {
	for _, k := range ms {
		all = append(all, kv.Keyspace{
			ID: kv.KeyspaceID(k.GetId()), Name: k.GetName(), Scheme: kv.Scheme(k.GetScheme()),
			Partitions: int(k.GetPartitions()),
			Retention:  time.Duration(k.GetRetentionNanos()), Recreated: kv.Timestamp(k.GetRecreated()),
			Replicas:       int(k.GetReplicas()),
			FirstPartition: kv.PartitionID(k.GetFirstPartition()),
		})
	}
	return all
}

func nodeMessages(nodes []kv.NodeInfo) []*kvpb.NodeInfo {
	var ms []*kvpb.NodeInfo
	for _, n := range nodes {
		ms = append(ms, nodeMessage(n))
	}
	return ms
}

func nodeMessage(n kv.NodeInfo) *kvpb.NodeInfo {
	return &kvpb.NodeInfo{
		Id: uint64(n.ID), Address: n.Address, Locality: n.Locality, Nonce: n.Nonce, Core: n.Core, Replaced: n.Replaced,
	}
}

func nodesOf(ms []*kvpb.NodeInfo) []kv.NodeInfo {
	var nodes []kv.NodeInfo
	for _, m := range ms {
		nodes = append(nodes, nodeOf(m))
	}
	return nodes
}

func nodeOf(m *kvpb.NodeInfo) kv.NodeInfo {
	return kv.NodeInfo{
		ID: kv.NodeID(m.GetId()), Address: m.GetAddress(), Locality: m.GetLocality(),
		Nonce: m.GetNonce(), Core: m.GetCore(), Replaced: m.GetReplaced(),
	}
}

// JoinMessage converts a kv.JoinAnswer to its protobuf message.
func JoinMessage(j *kv.JoinAnswer) *kvpb.JoinResponse {
	return &kvpb.JoinResponse{ClusterId: j.ClusterID, Node: uint64(j.Node), Nodes: nodeMessages(j.Nodes)}
}

// JoinOf is the inverse of JoinMessage.
func JoinOf(m *kvpb.JoinResponse) *kv.JoinAnswer {
	return &kv.JoinAnswer{ClusterID: m.GetClusterId(), Node: kv.NodeID(m.GetNode()), Nodes: nodesOf(m.GetNodes())}
}

// StatusMessage converts a kv.Status to its protobuf message.
func StatusMessage(s *kv.Status) *kvpb.StatusResponse {
	m := &kvpb.StatusResponse{
		ClusterId: s.ClusterID, CoreLeader: uint64(s.CoreLeader), Unhealthy: s.Unhealthy,
		Held: uint64(s.Held), HeldUntil: uint64(s.HeldUntil),
		Version: uint32(s.Version), Upgrade: s.Upgrade, Stale: s.Stale,
		AgeNanos: int64(s.Age), Time: clusterTimeMessage(s.Time),
		Backup: backupStatusMessage(s.Backup), HeldBy: s.HeldBy, Advice: s.Advice, Rollback: string(s.Rollback),
		Partitions: &kvpb.PartitionCounts{
			Total: int64(s.Partitions.Total), UnderReplicated: int64(s.Partitions.UnderReplicated),
			Unavailable: int64(s.Partitions.Unavailable), Unknown: int64(s.Partitions.Unknown),
		},
	}
	for _, b := range s.ContinuousBackups {
		m.ContinuousBackups = append(m.ContinuousBackups, backupStatusMessage(&b))
	}
	for _, n := range s.Nodes {
		m.Nodes = append(m.Nodes, &kvpb.NodeReport{
			Info: nodeMessage(n.Info), Liveness: uint32(n.Liveness), LastHeardNanos: int64(n.LastHeard),
			Leaders: int64(n.Leaders), Replicas: int64(n.Replicas), Bytes: n.Bytes,
			Duty: uint32(n.Duty), Left: n.Left, DiskFree: n.Disk.Free, DiskTotal: n.Disk.Total, Cpu: int64(n.CPU),
			RoundTrips: roundTripsMessage(n.RoundTrips),
		})
	}
	for _, p := range s.Problems {
		m.Problems = append(m.Problems, &kvpb.ProblemCount{Sort: p.Sort, Count: int64(p.Count)})
	}
	for _, l := range s.Losses {
		m.Losses = append(m.Losses, &kvpb.Losses{
			Tier: l.Tier, Survived: l.Survived, Fatal: l.Fatal, Keyspaces: toleranceMessages(l.Keyspaces),
		})
	}
	return m
}

// StatusOf is the inverse of StatusMessage.
func StatusOf(m *kvpb.StatusResponse) *kv.Status {
	c := m.GetPartitions()
	s := &kv.Status{
		ClusterID: m.GetClusterId(), CoreLeader: kv.NodeID(m.GetCoreLeader()), Unhealthy: m.GetUnhealthy(),
		Held: kv.Timestamp(m.GetHeld()), HeldUntil: kv.Timestamp(m.GetHeldUntil()),
		Version: kv.Version(m.GetVersion()), Upgrade: m.GetUpgrade(), Stale: m.GetStale(),
		Age:  time.Duration(m.GetAgeNanos()),
		Time: clusterTimeOf(m.GetTime()), Backup: backupStatusOf(m.GetBackup()), HeldBy: m.GetHeldBy(),
		Advice: m.GetAdvice(), Rollback: kv.Rollback(m.GetRollback()),
		Partitions: kv.PartitionCounts{
			Total: int(c.GetTotal()), UnderReplicated: int(c.GetUnderReplicated()),
			Unavailable: int(c.GetUnavailable()), Unknown: int(c.GetUnknown()),
		},
	}
	for _, b := range m.GetContinuousBackups() {
		s.ContinuousBackups = append(s.ContinuousBackups, *backupStatusOf(b))
	}
	for _, n := range m.GetNodes() {
		s.Nodes = append(s.Nodes, kv.NodeReport{
			Info: nodeOf(n.GetInfo()), Liveness: kv.Liveness(n.GetLiveness()),
			LastHeard: time.Duration(n.GetLastHeardNanos()),
			Leaders:   int(n.GetLeaders()), Replicas: int(n.GetReplicas()), Bytes: n.GetBytes(),
			Duty: DutyOf(n.GetDuty()), Left: n.GetLeft(),
			Disk: kv.DiskSpace{Free: n.GetDiskFree(), Total: n.GetDiskTotal()}, CPU: int(n.GetCpu()),
			RoundTrips: roundTripsOf(n.GetRoundTrips()),
		})
	}
	for _, p := range m.GetProblems() {
		s.Problems = append(s.Problems, kv.ProblemCount{Sort: p.GetSort(), Count: int(p.GetCount())})
	}
	for _, l := range m.GetLosses() {
		s.Losses = append(s.Losses, kv.Losses{
			Tier: l.GetTier(), Survived: l.GetSurvived(), Fatal: l.GetFatal(),
			Keyspaces: tolerancesOf(l.GetKeyspaces()),
		})
	}
	return s
}

func toleranceMessages(all []kv.Tolerance) (ms []*kvpb.Tolerance) {
	for _, t := range all {
		ms = append(ms, &kvpb.Tolerance{
			Keyspace: t.Keyspace, Replicas: int64(t.Replicas), Failures: int64(t.Failures), LimitedBy: t.LimitedBy,
		})
	}
	return ms
}

func tolerancesOf(ms []*kvpb.Tolerance) (all []kv.Tolerance) {
	for _, t := range ms {
		all = append(all, kv.Tolerance{
			Keyspace: t.GetKeyspace(), Replicas: int(t.GetReplicas()),
			Failures: int(t.GetFailures()), LimitedBy: t.GetLimitedBy(),
		})
	}
	return all
}

// NodeStatusMessage converts a kv.NodeStatus to its protobuf message.
func NodeStatusMessage(s *kv.NodeStatus) *kvpb.NodeStatusResponse {
	m := &kvpb.NodeStatusResponse{
		Info: nodeMessage(s.Info), Faulty: s.Faulty, Draining: s.Draining, Heard: uint64(s.Heard), Audited: s.Audited,
	}
	for _, r := range s.Replicas {
		m.Replicas = append(m.Replicas, &kvpb.ReplicaStatus{
			Partition: uint64(r.Partition), Replica: uint64(r.Replica), Role: r.Role,
			Term: uint64(r.Term), Leader: uint64(r.Leader),
			Commit: uint64(r.Commit), Applied: uint64(r.Applied), LastIndex: uint64(r.LastIndex),
			LeaseLeftNanos: int64(r.LeaseLeft), Asleep: r.Asleep, Closed: uint64(r.Closed),
		})
	}
	for i := range s.Slow {
		m.Slow = append(m.Slow, slowMessage(&s.Slow[i]))
	}
	for _, k := range s.Hot {
		m.Hot = append(m.Hot, &kvpb.HotKey{
			Key: k.Key, Truncated: k.Truncated, ReadsPerSecond: k.Reads, WritesPerSecond: k.Writes,
		})
	}
	for _, u := range s.Clients {
		m.Clients = append(m.Clients, clientMessage(u))
	}
	for _, p := range s.Peers {
		m.Peers = append(m.Peers, &kvpb.PeerStatus{Node: uint64(p.Node), Reached: p.Reached, Via: uint64(p.Via)})
	}
	return m
}

// NodeStatusOf is the inverse of NodeStatusMessage.
func NodeStatusOf(m *kvpb.NodeStatusResponse) *kv.NodeStatus {
	s := &kv.NodeStatus{
		Info: nodeOf(m.GetInfo()), Faulty: m.GetFaulty(), Draining: m.GetDraining(),
		Heard: kv.Timestamp(m.GetHeard()), Audited: m.GetAudited(),
	}
	for _, r := range m.GetReplicas() {
		s.Replicas = append(s.Replicas, kv.ReplicaStatus{
			Partition: kv.PartitionID(r.GetPartition()), Replica: kv.ReplicaID(r.GetReplica()),
			Role: r.GetRole(), Term: kv.Term(r.GetTerm()),
			Leader: kv.NodeID(r.GetLeader()), Commit: kv.LogIndex(r.GetCommit()), Applied: kv.LogIndex(r.GetApplied()),
			LastIndex: kv.LogIndex(r.GetLastIndex()), LeaseLeft: time.Duration(r.GetLeaseLeftNanos()),
			Asleep: r.GetAsleep(),
			Closed: kv.Timestamp(r.GetClosed()),
		})
	}
	for _, x := range m.GetSlow() {
		s.Slow = append(s.Slow, slowOf(x))
	}
	for _, k := range m.GetHot() {
		s.Hot = append(s.Hot, kv.HotKey{
			Key: k.GetKey(), Truncated: k.GetTruncated(), Reads: k.GetReadsPerSecond(), Writes: k.GetWritesPerSecond(),
		})
	}
	for _, u := range m.GetClients() {
		s.Clients = append(s.Clients, clientOf(u))
	}
	for _, p := range m.GetPeers() {
		s.Peers = append(s.Peers, kv.PeerStatus{
			Node: kv.NodeID(p.GetNode()), Reached: p.GetReached(), Via: kv.NodeID(p.GetVia()),
		})
	}
	return s
}

// CheckMessage converts a kv.CheckAnswer to its protobuf message.
func CheckMessage(c *kv.CheckAnswer) *kvpb.CheckResponse {
	m := &kvpb.CheckResponse{Partition: uint64(c.Partition), Index: uint64(c.Index), Equal: c.Equal}
	for _, d := range c.Digests {
		m.Digests = append(m.Digests, &kvpb.ReplicaDigest{
			Node: uint64(d.Node), Hash: d.Hash, Keys: d.Keys, Versions: d.Versions, Missing: d.Missing,
		})
	}
	return m
}

// CheckOf is the inverse of CheckMessage.
func CheckOf(m *kvpb.CheckResponse) *kv.CheckAnswer {
	c := &kv.CheckAnswer{
		Partition: kv.PartitionID(m.GetPartition()), Index: kv.LogIndex(m.GetIndex()), Equal: m.GetEqual(),
	}
	for _, d := range m.GetDigests() {
		c.Digests = append(c.Digests, kv.ReplicaDigest{
			Node: kv.NodeID(d.GetNode()), Hash: d.GetHash(), Keys: d.GetKeys(),
			Versions: d.GetVersions(), Missing: d.GetMissing(),
		})
	}
	return c
}
