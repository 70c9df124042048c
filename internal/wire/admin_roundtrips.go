package wire

import (
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func roundTripsMessage(t *kv.NodeRoundTrips) *kvpb.RoundTrips {
	if t == nil {
		return nil
	}
	return &kvpb.RoundTrips{
		CoreNanos: int64(t.Core), MajorityNanos: int64(t.Majority), FarthestNanos: int64(t.Farthest),
	}
}

func roundTripsOf(m *kvpb.RoundTrips) *kv.NodeRoundTrips {
	if m == nil {
		return nil
	}
	return &kv.NodeRoundTrips{
		Core: time.Duration(m.GetCoreNanos()), Majority: time.Duration(m.GetMajorityNanos()),
		Farthest: time.Duration(m.GetFarthestNanos()),
	}
}
