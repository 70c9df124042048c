package api

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// healthKey is the key that etcdctl endpoint health reads.
const healthKey = "health"

// joinWaitMax is how long a read waits for a new member's replicas. That is enough for a small
// cluster, and leaves a client time to try another member within etcdctl's timeout of 5 s.
const joinWaitMax = 3 * time.Second

var errJoining = kv.Errorf(kv.Unavailable,
	"this member is new or being rebuilt, and has not received all of its data and votes yet: wait, or use another endpoint")

// joining reports whether this node is new and still lacks replicas or votes (rule O7).
func (o *Options) joining() bool {
	if o.Joined == nil {
		return false
	}
	select {
	case <-o.Joined():
		return false
	default:
		return true
	}
}

// replicaIncomplete reports whether the replica may lack data that is older than this member. A
// founder's replica is a valid empty keyspace until it has received the import of etcd's data.
func (o *Options) replicaIncomplete() bool { return o.Name != "" && o.joining() }

// awaitJoined reports whether the node has joined, or does so within joinWaitMax.
func (o *Options) awaitJoined(ctx context.Context) bool {
	if o.joining() {
		select {
		case <-o.Joined():
		case <-ctx.Done():
		case <-time.After(joinWaitMax):
		}
	}
	return !o.joining()
}

// admitRange refuses a linearizable read at a new member, because tools take its success for
// health. A node without a Name does not stand in for an etcd member, and refuses only the probe.
// So does a member that is being rebuilt, because clients may depend on it already. A member
// that is behind refuses only the probe too (rule O12).
func (o *Options) admitRange(ctx context.Context, r *pb.RangeRequest) error {
	forwards := o.Name == "" || o.JoinedBefore != nil && o.JoinedBefore()
	switch {
	case r.Serializable, forwards && string(r.Key) != healthKey:
		return nil
	case !o.awaitJoined(ctx):
		return grpcstatus.Error(codes.Unavailable, "etcdserver: "+errJoining.Message)
	case string(r.Key) != healthKey || len(r.RangeEnd) > 0:
		return nil
	}
	lag, err := o.lag(ctx)
	if err != nil {
		return status(err)
	}
	if lag != "" {
		return grpcstatus.Error(codes.Unavailable, "etcdserver: "+lag)
	}
	return nil
}

// delayServing makes gRPC's health service report NOT_SERVING whenever the node is joining, and
// until it has caught up after its start. Without a leader it cannot catch up, and clients must
// still reach it for serializable reads.
func (s *Server) delayServing(ctx context.Context) {
	if s.options.Joined == nil && s.options.Rejoined == nil {
		return
	}
	// update returns a channel that is closed when the status improves. It has no effect after Drain.
	update := func() <-chan struct{} {
		if s.options.joining() {
			s.health.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
			return s.options.Joined()
		}
		if s.options.rejoining() && s.leader.lost.signal().Err() == nil {
			s.health.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
			return s.options.Rejoined
		}
		s.health.SetServingStatus("", healthpb.HealthCheckResponse_SERVING)
		return nil
	}
	joined := update()
	s.group.Go(func() {
		const checkEvery = 250 * time.Millisecond // a node is new again after a rollback of its directory
		for ; ctx.Err() == nil; joined = update() {
			select {
			case <-joined:
			case <-ctx.Done():
			case <-time.After(checkEvery):
			}
		}
	})
}
