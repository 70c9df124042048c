package api

import (
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/internal/resource/memory"
	"github.com/kvd-db/kvd/kv"
)

// statuses maps kvd's error kinds to etcd's errors. Clients match on both the code and the text.
var statuses = map[kv.Kind]error{
	kv.TooOld:  rpctypes.ErrGRPCCompacted,
	kv.Future:  rpctypes.ErrGRPCFutureRev,
	kv.NoLease: rpctypes.ErrGRPCLeaseNotFound,
	kv.Exists:  rpctypes.ErrGRPCLeaseExist,
	// After an Unavailable status, etcd's client retries reads at another endpoint but never
	// retries writes. The status therefore need not say whether a write took effect.
	kv.Unavailable: rpctypes.ErrGRPCNoLeader,
	kv.NotLeader:   rpctypes.ErrGRPCLeaderChanged,
	kv.StaleTerm:   rpctypes.ErrGRPCLeaderChanged,
	kv.Ambiguous:   rpctypes.ErrGRPCTimeoutDueToLeaderFail,
	kv.Timeout:     rpctypes.ErrGRPCTimeout,
	kv.Closed:      rpctypes.ErrGRPCStopped,
	kv.Canceled:    rpctypes.ErrGRPCCanceled,
	kv.DiskFull:    rpctypes.ErrGRPCNoSpace,
	kv.Denied:      rpctypes.ErrGRPCPermissionDenied, // the node logs the reason
	kv.Corruption:  rpctypes.ErrGRPCCorrupt,
}

// authStatuses are the errors that a kv.Error with kv.EtcdAuthRule names by their text.
var authStatuses = []error{
	rpctypes.ErrGRPCRootUserNotExist, rpctypes.ErrGRPCRootRoleNotExist, rpctypes.ErrGRPCInvalidAuthMgmt,
	rpctypes.ErrGRPCUserAlreadyExist, rpctypes.ErrGRPCUserEmpty, rpctypes.ErrGRPCUserNotFound,
	rpctypes.ErrGRPCRoleAlreadyExist, rpctypes.ErrGRPCRoleEmpty, rpctypes.ErrGRPCRoleNotFound,
	rpctypes.ErrGRPCRoleNotGranted, rpctypes.ErrGRPCPermissionNotGranted, rpctypes.ErrGRPCInvalidAuthToken,
	rpctypes.ErrGRPCAuthOldRevision,
}

// status converts an error to the gRPC status that etcd's clients expect. An error without an etcd
// equivalent keeps kvd's message.
func status(err *kv.Error) error {
	if memory.Refused(err) {
		return grpcstatus.Error(codes.Unavailable, "etcdserver: "+err.Message)
	}
	if err.Overloaded() {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	for _, s := range authStatuses {
		if err.What == kv.EtcdAuthRule && err.Message == rpctypes.ErrorDesc(s) {
			return s
		}
	}
	if s := statuses[err.Kind]; s != nil {
		return s
	}
	code := codes.Unknown
	switch err.Kind {
	case kv.Invalid, kv.Limit:
		code = codes.InvalidArgument
	case kv.NotFound, kv.WrongPartition: // a missing keyspace; kvService.change handles missing keys
		code = codes.Unavailable
	}
	return grpcstatus.Error(code, "etcdserver: "+err.Message)
}
