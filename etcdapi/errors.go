package etcdapi

import (
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/memory"
	"github.com/kvd-db/kvd/kv"
)

// statuses are etcd's words for what a store refuses. Clients compare code and text.
var statuses = map[kv.Kind]error{
	kv.TooOld:  rpctypes.ErrGRPCCompacted,
	kv.Future:  rpctypes.ErrGRPCFutureRev,
	kv.NoLease: rpctypes.ErrGRPCLeaseNotFound,
	kv.Exists:  rpctypes.ErrGRPCLeaseExist,
	// The client repeats reads that are Unavailable at another endpoint, and writes never: so it need not know whether
	// one happened.
	kv.Unavailable: rpctypes.ErrGRPCNoLeader,
	kv.NotLeader:   rpctypes.ErrGRPCLeaderChanged,
	kv.StaleTerm:   rpctypes.ErrGRPCLeaderChanged,
	kv.Ambiguous:   rpctypes.ErrGRPCTimeoutDueToLeaderFail,
	kv.Timeout:     rpctypes.ErrGRPCTimeout,
	kv.Closed:      rpctypes.ErrGRPCStopped,
	kv.Canceled:    rpctypes.ErrGRPCCanceled,
	kv.DiskFull:    rpctypes.ErrGRPCNoSpace,
	kv.Corruption:  rpctypes.ErrGRPCCorrupt,
}

// status is an error as etcd's clients know it. What etcd has no word for keeps kvd's message.
func status(err *kv.Error) error {
	if memory.Refused(err) {
		return grpcstatus.Error(codes.Unavailable, "etcdserver: "+err.Message)
	}
	if s := statuses[err.Kind]; s != nil {
		return s
	}
	code := codes.Unknown
	switch err.Kind {
	case kv.Invalid, kv.Limit:
		code = codes.InvalidArgument
	case kv.Denied:
		return grpcstatus.Error(codes.PermissionDenied, "etcdserver: permission denied: "+err.Message)
	case kv.NotFound, kv.WrongPartition: // the keyspace; a missing key is a matter of single writes (putStatus)
		code = codes.Unavailable
	}
	return grpcstatus.Error(code, "etcdserver: "+err.Message)
}
