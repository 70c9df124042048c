package kv

import (
	"cmp"
	"slices"
	"time"
)

// Scheme specifies how a keyspace is divided into partitions.
type Scheme uint8

// The partitioning schemes. The numbers are stored and must not change.
const (
	SchemeRange Scheme = 1 // key ranges; the initial boundaries are chosen at creation
	SchemeHash  Scheme = 2 // a fixed number of partitions, selected by a hash of the user key
	// SchemeRevisioned is a single partition whose changes are numbered consecutively, as in etcd.
	// See RevisionedRequest.
	SchemeRevisioned Scheme = 3
)

func (s Scheme) String() string {
	switch s {
	case SchemeRange:
		return "range"
	case SchemeHash:
		return "hash"
	case SchemeRevisioned:
		return "revisioned"
	}
	return "unknown"
}

// Names of kvd's internal keyspaces, which are created on first use. They cannot collide with user
// keyspaces, whose names start with a letter or a digit.
const (
	// KeyspaceLeases is a revisioned keyspace that stores the leases, groups and locks of package
	// client.
	KeyspaceLeases = "_leases"
	// KeyspaceExpiry is a range keyspace that records which keys expire, and when. See Expiry.
	KeyspaceExpiry = "_expiry"
	// KeyspaceRequests is a hash keyspace that records the outcomes of writes with an idempotency
	// key. Its records expire.
	KeyspaceRequests = "_requests"
)

// Keyspace describes a named set of keys.
type Keyspace struct {
	ID         KeyspaceID
	Name       string
	Scheme     Scheme
	Partitions int // SchemeHash: the fixed number of buckets; SchemeRange: the number at creation
	// Retention is the minimum time for which an overwritten version stays readable. 0 means the
	// nodes' configured default.
	Retention time.Duration
	// Recreated is a timestamp that was allocated for the creation, if a dropped keyspace had the
	// same name. Otherwise it is 0. All versions in the keyspace are newer.
	Recreated Timestamp
	// Replicas is ReplicasRaised if an administrator has requested that, and otherwise 0.
	Replicas int
	// FirstPartition is the lowest partition ID that the keyspace has ever had, or 0 until its first
	// merge. The partitions of earlier keyspaces with the same name have lower IDs.
	FirstPartition PartitionID `json:",omitempty"`
}

// CheckReadAt returns a NotFound error if the name may have belonged to another keyspace at the given
// timestamp, in which case this one would wrongly seem to be empty (rule Q9). 0 means the present.
func (k Keyspace) CheckReadAt(at Timestamp) *Error {
	if at == 0 || at >= k.Recreated {
		return nil
	}
	return Errorf(NotFound, "keyspace %q was dropped, and created again at %v, so its state at %v is gone: start again at a later timestamp", k.Name, k.Recreated, at)
}

// RevisionFloor returns a revision above those of all earlier keyspaces with the same name. It is 0 if
// there were none, or if the keyspace is not revisioned.
func (k Keyspace) RevisionFloor() Revision {
	if k.Scheme != SchemeRevisioned || k.Recreated == 0 {
		return 0
	}
	floor, _ := JumpTarget(k.Recreated, 0)
	return floor
}

// Own reports whether k is one of kvd's internal keyspaces, which listings for users can omit.
func (k Keyspace) Own() bool {
	return k.Name == KeyspaceLeases && k.Scheme == SchemeRevisioned ||
		k.Name == KeyspaceExpiry && k.Scheme == SchemeRange ||
		k.Name == KeyspaceRequests && k.Scheme == SchemeHash
}

// Span returns the range of full keys that belongs to the keyspace.
func (k Keyspace) Span() Span {
	s := MakeKey(k.ID, nil)
	return Span{Start: s, End: PrefixEnd(s)}
}

// FullKey returns the full key for a user key.
func (k Keyspace) FullKey(user []byte) Key {
	if k.Scheme == SchemeHash {
		return MakeHashKey(k.ID, Bucket(user, k.Partitions), user)
	}
	return MakeKey(k.ID, user)
}

// UserKey is the inverse of FullKey. It returns nil if full is too short.
func (k Keyspace) UserKey(full Key) []byte {
	n := KeyspacePrefixBytes
	if k.Scheme == SchemeHash {
		n += BucketBytes
	}
	if len(full) < n {
		return nil
	}
	return full[n:]
}

// Role is the role of a replica in its Raft group. A voter counts toward majorities; a learner only
// receives data.
type Role uint8

// The replica roles. The numbers are stored and must not change.
const (
	RoleVoter   Role = 1
	RoleLearner Role = 2
)

// Replica identifies the copy of a partition on one node.
type Replica struct {
	ID   ReplicaID
	Node NodeID
	Role Role
}

// Descriptor records the key range of a partition and the locations of its replicas.
type Descriptor struct {
	Partition  PartitionID
	Keyspace   KeyspaceID
	Span       Span
	Generation Generation
	Replicas   []Replica // sorted by ID
	// NextReplica is the ID for the next replica to be added. It is above every ID that the
	// partition has ever used.
	NextReplica ReplicaID
}

// ReplicaOn returns the replica on node n, and whether there is one.
func (d *Descriptor) ReplicaOn(n NodeID) (Replica, bool) {
	for _, r := range d.Replicas {
		if r.Node == n {
			return r, true
		}
	}
	return Replica{}, false
}

// NodeOf returns the node of a replica, or 0 if the descriptor has no such replica.
func (d *Descriptor) NodeOf(id ReplicaID) NodeID {
	for _, r := range d.Replicas {
		if r.ID == id {
			return r.Node
		}
	}
	return 0
}

// Clone returns a deep copy.
func (d *Descriptor) Clone() *Descriptor {
	c := *d
	c.Span = Span{Start: slices.Clone(d.Span.Start), End: slices.Clone(d.Span.End)}
	c.Replicas = slices.Clone(d.Replicas)
	return &c
}

// Split returns the descriptors that result from splitting the partition at a key inside its span.
// The partition keeps the lower half, and the upper half becomes the new partition id, with the
// same replicas. Both get the next generation, so of two descriptors that contain a key, the newer
// one has the higher generation.
func (d *Descriptor) Split(at Key, id PartitionID) (lower, upper *Descriptor) {
	lower, upper = d.Clone(), d.Clone()
	lower.Generation++
	upper.Generation++
	lower.Span.End = slices.Clone(at)
	upper.Partition = id
	upper.Span.Start = slices.Clone(at)
	return lower, upper
}

// SortReplicas sorts Replicas by ID, as Descriptor requires.
func (d *Descriptor) SortReplicas() {
	slices.SortFunc(d.Replicas, func(a, b Replica) int { return cmp.Compare(a.ID, b.ID) })
}

// NodeInfo is one entry of the node registry.
type NodeInfo struct {
	ID       NodeID
	Address  string // host:port of the node's single port for clients and peers
	Locality string // "region=x,zone=y"; may be empty
	Nonce    uint64 // random number chosen when the store was created; a wiped disk gets a new one
	Core     bool   // the node holds a voter of the system partition
	Replaced bool   // a new node has taken over its address; this node will not return
}
