package kv

import "time"

// AdminRequest is a request about the cluster, to the core's leader, a partition's leader or a
// single node. Exactly one field is set. A node that does not lead the core rejects requests for
// the core with NotLeader.
type AdminRequest struct {
	CreateKeyspace *CreateKeyspace
	DropKeyspace   *DropKeyspace
	Topology       *TopologyQuery
	Join           *JoinCluster       // from a node that joins or rejoins an existing cluster
	Status         *StatusQuery       // the cluster's state, as the core's leader sees it
	NodeStatus     *NodeQuery         // the state of the node that receives the request
	MoveLeader     *MoveLeader        // to the partition's leader
	Check          *CheckQuery        // to the partition's leader
	ChangeReplicas *ChangeReplicas    // to the partition's leader
	Transactions   *TransactionsQuery // to the partition's leader
	SetKeyspace    *SetKeyspace
	Hold           *Hold
	Split          *Split
	SetDuty        *SetDuty
	Events         *EventsQuery
	Policy         *PolicyRequest
}

// CreateKeyspace creates a keyspace. A name consists of letters, digits, dots, underscores and
// hyphens, and starts with a letter or a digit. The response is sent once all its partitions have a
// leader.
type CreateKeyspace struct {
	Name       string
	Scheme     Scheme
	Partitions int           // number of buckets for SchemeHash; ignored for SchemeRange
	SplitAt    [][]byte      // partition boundaries for SchemeRange: user keys, strictly ascending
	Retention  time.Duration // how long old versions are kept; 0 means the nodes' default
	Replicas   int           // ReplicasDefault or ReplicasRaised; 0 means the cluster's default
}

// SetKeyspace changes how long a keyspace retains old versions, or its number of replicas.
type SetKeyspace struct {
	Name      string
	Retention time.Duration // 0 means the nodes' configured default
	Replicas  int           // if it is not 0, only the number of replicas changes
}

// Hold requests a GC hold: for a limited time, no partition garbage-collects the versions that a
// read at Timestamp needs. A client with a long-lived snapshot renews the hold periodically
// (rule J4).
type Hold struct {
	Timestamp Timestamp
	// Holder, if set, is a random ID. The request then replaces the holder's request with a lower Sequence,
	// and a Timestamp of 0 releases it. Leaders before release 0.5.0 ignore this and the next fields.
	Holder, Sequence uint64
	// Late is set if Timestamp was already older than RetentionMin when the client began to need it.
	Late bool
	// Owner names the client. The node that authenticates it sets the field.
	Owner string
	// End makes the core refuse to renew the holds on Timestamp, which must be Status.Held. Only an admin
	// may set it.
	End bool
}

// HoldAnswer is the response to a Hold. All timestamps from Oldest on are protected. The requested
// timestamp is therefore protected unless it is older than Oldest.
type HoldAnswer struct{ Oldest Timestamp }

// DropKeyspace deletes a keyspace with all its data, or cleans up after an earlier drop. Exactly
// one field is set.
type DropKeyspace struct {
	Name string
	// Force names an already dropped keyspace, which is then deleted without waiting any longer for
	// its transactions. It never affects a live keyspace, even one with the same name.
	Force string
	// DismissThrough deletes the saved LostWrite records, which forced keyspace drops leave
	// behind, up to and including this Seq.
	DismissThrough uint64
	// Converted is the ID of KeyspaceExpiry, whose entries have all been stored with their keys. It is dropped
	// even if it is protected. Only nodes set this field.
	Converted KeyspaceID
}

// TopologyQuery requests the named keyspace, its partitions and all nodes. An empty name selects
// all keyspaces.
type TopologyQuery struct {
	Keyspace string
	// Local lets a node that does not lead the core respond from its own, possibly outdated, state.
	Local bool
	// Detail requests PartitionInfo.Detail, which only the core's leader can provide.
	Detail bool
	// Time requests Topology.Time instead of the partition map. Older releases return the map
	// anyway.
	Time bool
}

// JoinCluster registers a node with the cluster. Repeating it with the same Nonce has no further
// effect.
type JoinCluster struct {
	Address  string
	Locality string
	Nonce    uint64
	// Cluster and Node are the IDs that the node expects, or 0 if it has none yet. A node that states
	// its ID is never registered under another.
	Cluster uint64
	Node    NodeID
	// Contradiction, if set, raises an alarm instead: it explains why the node has stopped with writes
	// that the cluster may have lost.
	Contradiction string
}

// StatusQuery requests the state of the cluster.
type StatusQuery struct {
	Operators bool // return only the running repair and balancing steps (AdminResponse.Operators)
	// Local requests the last status that the node received from the core's leader. The response is
	// marked Stale. Nodes before version 9 ignore the field.
	Local bool
	// Members requests only etcd's view of the nodes (AdminResponse.Members).
	Members *MembersQuery
	// Backup records a restorable point for later statuses. The response is empty.
	Backup *BackupReport
}

// NodeQuery requests the state of the node that receives it.
type NodeQuery struct {
	Slow bool // return only the node's Info and its list of recent slow requests
	Hot  bool // return only the node's Info and the hot keys that the caller may read
	// Lifetime asks the node to look up when a key expires instead (AdminResponse.Lifetime).
	Lifetime *LifetimeQuery
	Clients  bool // return only the node's Info, Clients and Audited
	Peers    bool // return only the node's Info and Peers
}

// MoveLeader asks a partition's leader to transfer leadership to the voter on node To. If To is 0,
// the leader chooses a voter.
type MoveLeader struct {
	Partition PartitionID
	To        NodeID
	// Keep, if node To already leads, exempts that leadership from the balancing of leader counts.
	Keep bool
}

// CheckQuery compares the data of all replicas of a partition at the same applied index.
type CheckQuery struct{ Partition PartitionID }

// ChangeReplicas adds a replica of a partition on node Add, removes the replica on node Remove, or
// both. A node ID of 0 skips that step.
type ChangeReplicas struct {
	Partition PartitionID
	Add       NodeID
	Remove    NodeID
}

// AdminResponse is the response to an AdminRequest. Only the fields that belong to the request are
// set.
type AdminResponse struct {
	Topology *Topology
	Join     *JoinAnswer
	Status   *Status
	Node     *NodeStatus
	Check    *CheckAnswer

	Transactions *TransactionsAnswer
	Hold         *HoldAnswer
	Operators    *OperatorsAnswer
	Events       *EventsAnswer
	Policy       *PolicyAnswer
	Lifetime     *Remaining
	Members      *MembersAnswer
}

// Topology is all or part of the cluster's map of keyspaces, partitions and nodes.
type Topology struct {
	ClusterID  uint64
	Keyspaces  []Keyspace
	Partitions []PartitionInfo // in key order
	Nodes      []NodeInfo
	Heard      Timestamp // the newest timestamp that the responding node has observed
	// CoreLeader is the node that the responding node believes to lead the core, or 0 if unknown.
	// That node can allocate timestamps without a network round trip.
	CoreLeader NodeID
	// Stale is set if the response does not come from the core's leader. Age is then the time since
	// the leader last confirmed its contents, or 0 if unknown.
	Stale bool
	Age   time.Duration
	Time  *ClusterTime // nil unless it was requested; without Now and Offset if Stale is set
	// Timelines is sent with Time, oldest first.
	Timelines []Timeline
	// Drawn is the last timestamp that the responding node has obtained from the oracle. It is zero
	// if the node has obtained none since it started, or runs a release before 0.6.0.
	Drawn Drawn
	// Version is the cluster version as the responding node knows it. It is 0 before release 0.6.0.
	Version Version
	// LifetimesFrom is the timestamp from which all versions that can be read carry their own lifetimes. It is
	// 1 if they always did, and 0 while some may be in KeyspaceExpiry instead.
	LifetimesFrom Timestamp
	// Farthest is the longest round trip from the responding node to another. It is 0 within a region,
	// and before release 0.6.0.
	Farthest time.Duration
}

// PartitionInfo is a partition's descriptor with its last known leader and size.
type PartitionInfo struct {
	Descriptor *Descriptor
	Leader     NodeID           // 0 if unknown
	Term       Term             // the term of Leader
	Keys       int64            // estimated live keys, as measured by the leader some seconds ago
	Bytes      int64            // estimated stored size of the live keys and their newest values
	Garbage    int64            // estimated number of old versions that will be garbage-collected
	Applied    LogIndex         // applied index of the Raft log
	Detail     *PartitionDetail // nil unless TopologyQuery.Detail was set
}

// JoinAnswer is the response to a JoinCluster: the cluster's ID, the ID assigned to the joining
// node, and the node registry.
type JoinAnswer struct {
	ClusterID uint64
	Node      NodeID
	Nodes     []NodeInfo
}

// Liveness is the state of a node as the core's leader sees it.
type Liveness uint8

// The liveness states of a node.
const (
	NodeLive      Liveness = 1
	NodeSuspected Liveness = 2
	NodeDead      Liveness = 3
	NodeReplaced  Liveness = 4 // it lost its data and rejoined under a new ID; this ID never returns
	NodeRemoved   Liveness = 5 // it was decommissioned and is not allowed to rejoin
)

func (l Liveness) String() string {
	switch l {
	case NodeLive:
		return "live"
	case NodeSuspected:
		return "suspected"
	case NodeDead:
		return "dead"
	case NodeReplaced:
		return "replaced"
	case NodeRemoved:
		return "removed"
	}
	return "unknown"
}

// Status is the state of the cluster, as reported by the core's leader.
type Status struct {
	ClusterID  uint64
	CoreLeader NodeID
	Nodes      []NodeReport
	Partitions PartitionCounts
	Unhealthy  []string // one sentence for each problem
	// Held is the oldest timestamp that open snapshots protect with a GC hold, or 0 if no snapshot
	// is old enough to need one.
	Held Timestamp
	// HeldUntil is when the GC hold on Held expires unless it is renewed, or 0 if there is no hold.
	// The hold lasts until the timestamp oracle may allocate a timestamp above HeldUntil. The
	// oracle may run up to a second ahead of the clock.
	HeldUntil Timestamp
	Version   Version // the cluster version
	// Upgrade says in a sentence what the next cluster version is waiting for, or that the TTLs are
	// being converted. It is empty if no upgrade is pending.
	Upgrade string
	// Stale is set if the status does not come from the core's leader, and Age is then the time
	// since the leader last confirmed it. A stale status has no CoreLeader and is never healthy.
	Stale bool
	Age   time.Duration
	// Problems counts the problems by category, including those omitted from Unhealthy for lack of
	// space. Losses lists the failures that the cluster would and would not survive now. Both are
	// empty if the status is stale or comes from a node before version 9.
	Problems []ProblemCount
	Losses   []Losses
	Time     *ClusterTime  // nil if the core's leader runs an older release
	Backup   *BackupStatus // nil if no backup has been reported
	// ContinuousBackups has the newest point of each continuous backup, oldest first.
	ContinuousBackups []BackupStatus
	// HeldBy is the user, or else the address, that holds Held. It is empty if an older node relayed the hold.
	HeldBy string
	// Advice has sentences about conditions that will become problems, such as a certificate that
	// expires soon.
	Advice   []string
	Rollback Rollback
}

// NodeReport describes one node in a Status.
type NodeReport struct {
	Info      NodeInfo
	Liveness  Liveness
	LastHeard time.Duration // time since the last contact with the node; 0 means just now
	Leaders   int           // number of partitions that the node leads
	Replicas  int
	Bytes     int64
	Duty      Duty
	// Left lists, one sentence each, the reasons why the node is not yet fully drained or cannot
	// yet leave.
	Left []string
	Disk DiskSpace
	CPU  int // CPU utilization, in thousandths; 1000 means saturated
	// RoundTrips is nil unless the node is live and has reported them.
	RoundTrips *NodeRoundTrips
}

// PartitionCounts counts partitions by health.
type PartitionCounts struct {
	Total, UnderReplicated, Unavailable, Unknown int
}

// NodeStatus is a node's report of its own state.
type NodeStatus struct {
	Info     NodeInfo
	Replicas []ReplicaStatus
	Faulty   []string // damaged replicas, each with the reason
	Draining bool
	Heard    Timestamp // the newest timestamp that the node has observed
	Peers    []PeerStatus
	Slow     []SlowRequest // oldest first
	Hot      []HotKey      // in no particular order; see HottestKeys
	Clients  []ClientUsage // in no particular order; see BusiestClients
	Audited  bool          // the node writes an audit log
}

// PeerStatus describes the reporting node's connection to another node.
type PeerStatus struct {
	Node    NodeID
	Reached bool   // the peer is connected and responding
	Via     NodeID // the node that relays the connection because the direct link is broken, or 0
}

// ReplicaStatus describes one replica on the reporting node.
type ReplicaStatus struct {
	Partition PartitionID
	Replica   ReplicaID
	Role      string // "leader", "follower", "candidate" or "learner"
	Term      Term
	Leader    NodeID
	Commit    LogIndex
	Applied   LogIndex
	LastIndex LogIndex
	LeaseLeft time.Duration // remaining time of the leader's lease; 0 if there is none
	Asleep    bool          // the replica is an idle leader that does no periodic work
	// Closed is the replica's closed timestamp, up to which it can serve follower reads, or 0 if
	// there is none. For a leader, which serves all reads, it is the timestamp that the leader has
	// closed for its followers.
	Closed Timestamp
}

// CheckAnswer is the response to a CheckQuery. It has the digest of each replica at log index
// Index.
type CheckAnswer struct {
	Partition PartitionID
	Index     LogIndex
	Digests   []ReplicaDigest
	Equal     bool // all replicas responded, with the same digest
}

// ReplicaDigest summarizes all versions that one replica of a partition stores.
type ReplicaDigest struct {
	Node     NodeID
	Hash     uint64
	Keys     int64
	Versions int64
	Missing  bool // the node did not respond in time
}
