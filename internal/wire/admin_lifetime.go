package wire

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func callLifetime(
	ctx context.Context, c kvpb.AdminClient, q *kv.LifetimeQuery, opts []grpc.CallOption,
) (*kv.AdminResponse, error) {
	m, err := c.Lifetime(ctx,
		&kvpb.LifetimeRequest{FullKey: q.Key, Version: uint64(q.Version), Timestamp: uint64(q.At)}, opts...)
	life := &kv.Remaining{
		End: kv.Timestamp(m.GetEnd()), Left: time.Duration(m.GetLeftNanos()),
		Lease: kv.LeaseID(m.GetLease()), Over: m.GetOver(),
	}
	return &kv.AdminResponse{Lifetime: life}, err
}

// LifetimeQueryOf converts a protobuf message to a kv.LifetimeQuery.
func LifetimeQueryOf(m *kvpb.LifetimeRequest) *kv.LifetimeQuery {
	return &kv.LifetimeQuery{
		Key: m.GetFullKey(), Version: kv.Timestamp(m.GetVersion()), At: kv.Timestamp(m.GetTimestamp()),
	}
}

// LifetimeMessage converts a kv.Remaining to its protobuf message.
func LifetimeMessage(l *kv.Remaining) *kvpb.LifetimeResponse {
	return &kvpb.LifetimeResponse{End: uint64(l.End), LeftNanos: int64(l.Left), Lease: int64(l.Lease), Over: l.Over}
}
