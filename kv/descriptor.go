package kv

import (
	"cmp"
	"slices"
	"time"
)

// Scheme says how a keyspace is cut into partitions.
type Scheme uint8

// The schemes. Numbers are durable.
const (
	SchemeRange Scheme = 1 // key ranges, split points given at creation
	SchemeHash  Scheme = 2 // n fixed partitions by hash of the user key
	// SchemeRevisioned: one partition, whose changes are numbered one by one (Revised).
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

// Keyspaces of kvd's own, made when they are first needed. No user's keyspace can have a name like that: they begin with a letter or a
// digit.
const (
	// KeyspaceLeases is revisioned: the leases, groups and locks of package client.
	KeyspaceLeases = "_leases"
	// KeyspaceExpiry, of scheme range, says which keys are to go, and when (Expiry).
	KeyspaceExpiry = "_expiry"
)

// Keyspace is one named set of keys.
type Keyspace struct {
	ID         KeyspaceID
	Name       string
	Scheme     Scheme
	Partitions int // hash: the number of buckets, for ever; range: the number at creation
	// Retention is how long an overwritten version can be read at least; 0 = as the nodes are configured.
	Retention time.Duration
}

// Own reports whether the keyspace is one of kvd's own, which users need not see.
func (k Keyspace) Own() bool {
	return k.Name == KeyspaceLeases && k.Scheme == SchemeRevisioned || k.Name == KeyspaceExpiry && k.Scheme == SchemeRange
}

// Span is the part of the full-key space that the keyspace owns.
func (k Keyspace) Span() Span {
	s := MakeKey(k.ID, nil)
	return Span{Start: s, End: PrefixEnd(s)}
}

// FullKey is the full key of a user key.
func (k Keyspace) FullKey(user []byte) Key {
	if k.Scheme == SchemeHash {
		return MakeHashKey(k.ID, Bucket(user, k.Partitions), user)
	}
	return MakeKey(k.ID, user)
}

// UserKey is the inverse of FullKey; nil for a key that is too short.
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

// Role is what a replica may do in its group.
type Role uint8

// The roles. Numbers are durable.
const (
	RoleVoter   Role = 1
	RoleLearner Role = 2
)

// Replica is one copy of a partition.
type Replica struct {
	ID   ReplicaID
	Node NodeID
	Role Role
}

// Descriptor says what a partition holds and where its replicas are.
type Descriptor struct {
	Partition  PartitionID
	Keyspace   KeyspaceID
	Span       Span
	Generation Generation
	Replicas   []Replica // sorted by ID
	// NextReplica is the id that the next added replica gets. Invariant: above all ids ever used.
	NextReplica ReplicaID
}

// ReplicaOn is the replica on a node.
func (d *Descriptor) ReplicaOn(n NodeID) (Replica, bool) {
	for _, r := range d.Replicas {
		if r.Node == n {
			return r, true
		}
	}
	return Replica{}, false
}

// NodeOf is the node of a replica, 0 if the descriptor does not have it.
func (d *Descriptor) NodeOf(id ReplicaID) NodeID {
	for _, r := range d.Replicas {
		if r.ID == id {
			return r.Node
		}
	}
	return 0
}

// Clone is a deep copy.
func (d *Descriptor) Clone() *Descriptor {
	c := *d
	c.Span = Span{Start: slices.Clone(d.Span.Start), End: slices.Clone(d.Span.End)}
	c.Replicas = slices.Clone(d.Replicas)
	return &c
}

// Split is what a partition becomes when it is cut at a key inside its span: it keeps the lower half, and the upper one is a new
// partition with the same replicas. Both have the next generation, so of two descriptors with a key the newer has the higher one.
func (d *Descriptor) Split(at Key, id PartitionID) (lower, upper *Descriptor) {
	lower, upper = d.Clone(), d.Clone()
	lower.Generation++
	upper.Generation++
	lower.Span.End = slices.Clone(at)
	upper.Partition, upper.Span.Start = id, slices.Clone(at)
	return lower, upper
}

// SortReplicas brings the replicas into the order that Descriptor promises.
func (d *Descriptor) SortReplicas() {
	slices.SortFunc(d.Replicas, func(a, b Replica) int { return cmp.Compare(a.ID, b.ID) })
}

// NodeInfo is one entry of the node registry.
type NodeInfo struct {
	ID       NodeID
	Address  string // host:port of the one gRPC port, for clients and peers
	Locality string // "region=x,zone=y"; may be empty
	Nonce    uint64 // drawn when the store was made: a wiped disk has another
	Core     bool   // holds a voter of the system partition
	Replaced bool   // another node has come back at its address: it will not return
}
