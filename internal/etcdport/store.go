package etcdport

import (
	"context"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/kv"
)

// routedStore implements etcdapi.Store by sending each request through the node's router, which
// finds the keyspace's leader and retries.
type routedStore struct {
	router   *router.Router
	keyspace kv.Keyspace
	missing  chan struct{} // signals a NotFound error to awaitDrop; capacity 1
}

// ReportRetry logs the permanent errors of the background tasks of etcdapi.
func (s routedStore) ReportRetry(task string, err *kv.Error) { s.router.ReportRetry(task, err) }

// Ask implements etcdapi.Store.
func (s routedStore) Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error) {
	a, err := s.router.Revised(ctx, s.keyspace, q)
	if err != nil && err.Kind == kv.NotFound {
		select {
		case s.missing <- struct{}{}:
		default:
		}
	}
	return a, err
}

// localReplica implements etcdapi.Replica and etcdapi.Storage with this node's replica of the
// keyspace.
type localReplica struct {
	node      Node
	keyspace  kv.Keyspace
	partition kv.PartitionID
}

// Ask implements etcdapi.Replica.
func (r localReplica) Ask(ctx context.Context, q *kv.Revised) (*kv.Response, *kv.Error) {
	return r.node.Clients.ReadReplica(ctx, r.partition, q)
}

// Leader implements etcdapi.Replica.
func (r localReplica) Leader(ctx context.Context) (kv.NodeID, bool) {
	return r.node.Host.KnownLeader(ctx, r.partition)
}

// Bytes implements etcdapi.Storage.
func (r localReplica) Bytes(ctx context.Context) (stored, onDisk int64, ok bool) {
	return r.node.Host.ReplicaBytes(ctx, r.partition)
}

// Quota implements etcdapi.Storage.
func (r localReplica) Quota() (kv.Quota, bool) {
	for _, q := range r.node.Host.Quotas() {
		if q.Keyspace == r.keyspace.ID {
			return q, true
		}
	}
	return kv.Quota{}, false
}

// OutOfSpace implements etcdapi.Storage.
func (r localReplica) OutOfSpace(ctx context.Context) bool {
	return r.node.Host.OutOfSpace(ctx, r.partition)
}

// Defragment implements etcdapi.Storage.
func (r localReplica) Defragment(ctx context.Context) *kv.Error {
	return r.node.Host.Defragment(ctx, r.keyspace, r.partition)
}
