package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/node"
	"github.com/kvd-db/kvd/kv"
)

// Store is the content of the file DATA/store: the identity of the node that owns the directory,
// and the state that the node must remember across restarts. docs/format.md has its layout.
type Store struct {
	StoreID     uint64
	Nonce       uint64 // random, chosen at creation; changes if the disk is wiped
	Cluster     uint64 // 0 until the node founds or joins a cluster
	Node        kv.NodeID
	Incarnation uint64
	Support     time.Duration // how long a promise not to elect other leaders lasts (L7)
	// Formatted is set once the node's initial state is durable in the log. From then on, an empty
	// log means that the log was lost.
	Formatted bool
	Address   string        // this node's last known address in the registry
	Founders  []kv.NodeInfo // the cluster's founders; empty if this node joined later
	Peers     []kv.NodeInfo // last known node registry
	node.Versions
}

// IsMember reports whether the store belongs to a cluster.
func (s *Store) IsMember() bool { return s.Node != 0 }

// Forming reports whether this node has started to found a cluster but the other founders have not
// all acknowledged it yet.
func (s *Store) Forming() bool { return s.Cluster != 0 && s.Node == 0 }

// lastAddress returns the address at which the cluster last knew this node, or "". Until the core has
// sent its registry, only the list from the founding or the join has it.
func (s *Store) lastAddress() string { return cmp.Or(s.Address, AddressIn(s.Peers, s.Node)) }

// String describes the store for use in messages.
func (s *Store) String() string {
	if !s.IsMember() {
		return "a store that belongs to no cluster"
	}
	return fmt.Sprintf("the store of node %d of cluster %s", s.Node, kv.DescribeCluster(s.Cluster))
}

// otherMembers returns the other nodes that belong to the cluster, as far as a store knows.
func otherMembers(s *Store) []kv.NodeInfo {
	return slices.DeleteFunc(slices.Clone(s.Peers), func(n kv.NodeInfo) bool { return n.ID == s.Node || n.Replaced })
}

func isMemberAddress(s *Store, address string) bool {
	return slices.ContainsFunc(otherMembers(s), func(n kv.NodeInfo) bool { return n.Address == address })
}

// servesAlone reports whether a store holds the only voter of the core, as far as it knows.
func servesAlone(s *Store) bool {
	votes := func(n kv.NodeInfo) bool { return n.Core && !n.Replaced }
	return slices.ContainsFunc(s.Peers, votes) && !slices.ContainsFunc(otherMembers(s), votes)
}

// hasNonce reports whether one of the nodes has the store with a nonce.
func hasNonce(nodes []kv.NodeInfo, nonce uint64) bool {
	return slices.ContainsFunc(nodes, func(n kv.NodeInfo) bool { return n.Nonce == nonce })
}
