package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
)

// etcd's default limits.
const (
	requestBytesMaxDefault = 3 << 19 // 1.5 MiB
	txnOpsMaxDefault       = 128     // comparisons or operations per branch, including nested ones
)

// This file performs etcd's checks in etcd's order, so that a request with two faults gets the same
// error as from etcd.

func checkRange(r *pb.RangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	if pb.RangeRequest_SortOrder_name[int32(r.SortOrder)] == "" ||
		pb.RangeRequest_SortTarget_name[int32(r.SortTarget)] == "" {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return checkKeyLength(len(r.Key))
}

// checkKeyLength rejects a key that is too long for kvd. etcd has no such limit.
func checkKeyLength(bytes int) error {
	if bytes > kv.KeyBytesMax {
		return status(kv.LimitError("key bytes", kv.KeyBytesMax, int64(bytes), "use a shorter key"))
	}
	return nil
}

func checkDelete(r *pb.DeleteRangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

// checkTxn validates a transaction that may have at most opsMax operations.
func checkTxn(r *pb.TxnRequest, opsMax int) error {
	ops := max(len(r.Compare), len(r.Success), len(r.Failure))
	if ops > opsMax {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range r.Compare {
		if len(c.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if err := checkOperation(op, opsMax-ops); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkDepth rejects a transaction that is nested too deeply for kvd. etcd has no such limit.
func checkDepth(r *pb.TxnRequest) error {
	if d := depth(r); d > kv.TransactionDepthMax {
		return status(tooDeep(d))
	}
	return nil
}

func tooDeep(depth int) *kv.Error {
	return kv.LimitError("transaction nesting depth",
		kv.TransactionDepthMax, int64(depth), "nest transactions less deeply")
}

func depth(r *pb.TxnRequest) int {
	inner := 0
	for _, branch := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if t := op.GetRequestTxn(); t != nil {
				inner = max(inner, depth(t))
			}
		}
	}
	return inner + 1
}

func checkOperation(op *pb.RequestOp, opsMax int) error {
	switch o := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return checkRange(o.RequestRange)
	case *pb.RequestOp_RequestPut:
		return checkPut(o.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return checkDelete(o.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return checkTxn(o.RequestTxn, opsMax)
	}
	return rpctypes.ErrGRPCKeyNotFound // etcd's error for an empty operation
}

// checkSize rejects a write that exceeds the request size limit.
func checkSize(r proto.Message, bytesMax int) error {
	if proto.Size(r) > bytesMax {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	return nil
}

// sizeBound returns an upper bound on the encoded size of a transaction's known fields. It is much
// cheaper than proto.Size.
func sizeBound(r *pb.TxnRequest) int {
	const around = 160 // the numbers, flags, tags and lengths of one comparison or operation
	n := around * (len(r.Compare) + len(r.Success) + len(r.Failure))
	for _, c := range r.Compare {
		n += len(c.Key) + len(c.RangeEnd) + len(c.GetValue())
	}
	for _, branch := range [...][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if put := op.GetRequestPut(); put != nil {
				n += len(put.Key) + len(put.Value)
			} else if get := op.GetRequestRange(); get != nil {
				n += len(get.Key) + len(get.RangeEnd)
			} else {
				n += proto.Size(op)
			}
		}
	}
	return n
}
