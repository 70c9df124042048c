package port

import (
	"context"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// routedStore implements api.Store by sending each request through the node's router, which
// finds the keyspace's leader and retries.
type routedStore struct {
	router   *router.Router
	keyspace kv.Keyspace
	missing  chan struct{} // signals a NotFound error to awaitDrop; capacity 1
}

// Ask sends a request to the keyspace's leader. After a NotFound error, it prompts awaitDrop to
// check whether the keyspace was dropped.
func (s routedStore) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	a, err := s.router.Revisioned(ctx, s.keyspace, q)
	if err != nil && err.Kind == kv.NotFound {
		select {
		case s.missing <- struct{}{}:
		default:
		}
	}
	return a, err
}

// localReplica implements api.Replica and api.Storage with this node's replica of the
// keyspace.
type localReplica struct {
	node      Node
	keyspace  kv.Keyspace
	partition kv.PartitionID
}

// Ask serves a read from this node's replica, without contacting other nodes.
func (r localReplica) Ask(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, *kv.Error) {
	return r.node.Clients.ReadReplica(ctx, r.partition, q)
}

// Leader returns the leader known to this node's replica, or 0. It returns false if the node has no
// replica.
func (r localReplica) Leader(ctx context.Context) (kv.NodeID, bool) {
	return r.node.Host.KnownLeader(ctx, r.partition)
}

// Indexes returns the commit index and the applied index of this node's replica.
func (r localReplica) Indexes(ctx context.Context) (commit, applied kv.LogIndex, err *kv.Error) {
	return r.node.Host.Indexes(ctx, r.partition)
}

// Bytes estimates the size of all versions in this node's replica, and their size on disk. ok is
// false if the node has no replica.
func (r localReplica) Bytes(ctx context.Context) (stored, onDisk int64, ok bool) {
	return r.node.Host.ReplicaBytes(ctx, r.partition)
}

// Quota returns the keyspace's storage quota and usage, or false if it has no quota.
func (r localReplica) Quota() (kv.Quota, bool) {
	for _, q := range r.node.Host.Quotas() {
		if q.Keyspace == r.keyspace.ID {
			return q, true
		}
	}
	return kv.Quota{}, false
}

// OutOfSpace reports whether the keyspace rejects new data because its replicas lack disk space.
func (r localReplica) OutOfSpace(ctx context.Context) bool {
	return r.node.Host.OutOfSpace(ctx, r.partition)
}

// Defragment garbage-collects this node's replica and compacts its files, to free disk space.
func (r localReplica) Defragment(ctx context.Context) *kv.Error {
	return r.node.Host.Defragment(ctx, r.keyspace, r.partition)
}
