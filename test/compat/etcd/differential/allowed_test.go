package differential

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/kv"
)

// This file holds all that may differ. Add to it only what docs/etcd/compatibility.md lists with a
// reason.

// documentedRefusal reports whether kvd refused a request that etcd may accept, as documented.
// Such a request is not sent to etcd, and later reads show that it had no effect on kvd.
func documentedRefusal(request proto.Message, err error) bool {
	q, ok := request.(*pb.TxnRequest)
	if !ok || err == nil {
		return false
	}
	if errors.Is(rpctypes.Error(err), rpctypes.ErrDuplicateKey) {
		return putsWhatItDeletes(q)
	}
	return status.Code(err) == codes.InvalidArgument && depthOf(q) > kv.TransactionDepthMax
}

func depthOf(q *pb.TxnRequest) (depth int) {
	for _, op := range slices.Concat(q.Success, q.Failure) {
		if inner := op.GetRequestTxn(); inner != nil {
			depth = max(depth, depthOf(inner))
		}
	}
	return depth + 1
}

// leaves returns the operations of a branch, with those of both branches of inner transactions.
func leaves(ops ...*pb.RequestOp) (all []*pb.RequestOp) {
	for _, op := range ops {
		if inner := op.GetRequestTxn(); inner != nil {
			all = append(all, leaves(slices.Concat(inner.Success, inner.Failure)...)...)
		} else {
			all = append(all, op)
		}
	}
	return all
}

// putsWhatItDeletes reports whether one operation of a branch puts a key that another deletes,
// where etcd's own check can miss it: in an inner transaction, or in a range without an end.
func putsWhatItDeletes(q *pb.TxnRequest) bool {
	for _, branch := range [][]*pb.RequestOp{q.Success, q.Failure} {
		for i, op := range branch {
			if inner := op.GetRequestTxn(); inner != nil && putsWhatItDeletes(inner) {
				return true
			}
			others := leaves(slices.Concat(branch[:i], branch[i+1:])...)
			for _, leaf := range leaves(op) {
				d := leaf.GetRequestDeleteRange()
				if d == nil || leaf == op && !bytes.Equal(d.RangeEnd, everything) {
					continue
				}
				if slices.ContainsFunc(others, func(o *pb.RequestOp) bool { return o.GetRequestPut() != nil && deletes(d, o.GetRequestPut().Key) }) {
					return true
				}
			}
		}
	}
	return false
}

func deletes(d *pb.DeleteRangeRequest, key []byte) bool {
	if len(d.RangeEnd) == 0 {
		return bytes.Equal(key, d.Key)
	}
	return bytes.Compare(key, d.Key) >= 0 && (bytes.Equal(d.RangeEnd, everything) || bytes.Compare(key, d.RangeEnd) < 0)
}

// forEtcd returns the request to which etcd gives the response that kvd owes. With a sort target
// and no order, etcd sorts only the first keys of a limited range, and each part of a stream by
// itself. kvd sorts the whole range, as both do if the order is ascending.
func forEtcd(request proto.Message) proto.Message {
	unordered := func(q *pb.RangeRequest) bool {
		return q.GetSortTarget() != pb.RangeRequest_KEY && q.GetSortOrder() == pb.RangeRequest_NONE
	}
	if q, ok := request.(streamed); ok {
		if !unordered(q.RangeRequest) || q.MinModRevision|q.MaxModRevision|q.MinCreateRevision|q.MaxCreateRevision != 0 {
			return q // both refuse to stream with filters
		}
		request = q.RangeRequest
	}
	request = proto.Clone(request)
	switch request.(type) {
	case *pb.RangeRequest, *pb.TxnRequest:
		for _, op := range leaves(operation(request)) {
			if q := op.GetRequestRange(); unordered(q) && q.Limit > 0 {
				q.SortOrder = pb.RangeRequest_ASCEND
			}
		}
	}
	return request
}

// mayBeStale reports whether a follower may answer from an older state, as in etcd. Such a request
// is repeated until the follower has caught up.
func mayBeStale(request proto.Message) bool {
	switch q := request.(type) {
	case interface{ GetSerializable() bool }:
		return q.GetSerializable()
	case *pb.TxnRequest:
		return !slices.ContainsFunc(slices.Concat(q.Success, q.Failure), func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() })
	}
	return false
}

// normalize removes from a response what etcd leaves to chance.
func normalize(request, response proto.Message) {
	switch r := response.(type) {
	case *pb.RangeResponse:
		if s, ok := request.(streamed); ok {
			request = s.RangeRequest
		}
		q := request.(*pb.RangeRequest)
		if q.KeysOnly && q.SortTarget != pb.RangeRequest_VALUE { // etcd 3.7 answers from its index, which has no leases
			for _, row := range r.Kvs {
				row.Lease = 0
			}
		}
		normalizeTies(q, r)
	case *pb.TxnResponse:
		q := request.(*pb.TxnRequest)
		ops := q.Failure
		if r.Succeeded {
			ops = q.Success
		}
		for i, op := range ops[:min(len(ops), len(r.Responses))] {
			if q, r := op.GetRequestRange(), r.Responses[i].GetResponseRange(); q != nil && r != nil {
				normalize(q, r)
			}
			if q, r := op.GetRequestTxn(), r.Responses[i].GetResponseTxn(); q != nil && r != nil {
				normalize(q, r)
			}
		}
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(r.Keys, bytes.Compare)
		r.TTL = min(r.TTL, 1) // whether the lease is alive
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(r.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
}

// normalizeTies orders rows that are equal in the sort target by key: etcd's sort is not stable.
// Where the limit cuts through such rows, either side may have returned any of them, and only their
// sort target is kept.
func normalizeTies(q *pb.RangeRequest, r *pb.RangeResponse) {
	target := func(row *mvccpb.KeyValue) *mvccpb.KeyValue {
		switch q.SortTarget {
		case pb.RangeRequest_VERSION:
			return &mvccpb.KeyValue{Version: row.Version}
		case pb.RangeRequest_CREATE:
			return &mvccpb.KeyValue{CreateRevision: row.CreateRevision}
		case pb.RangeRequest_MOD:
			return &mvccpb.KeyValue{ModRevision: row.ModRevision}
		}
		return &mvccpb.KeyValue{Value: row.Value}
	}
	if q.SortTarget == pb.RangeRequest_KEY {
		return
	}
	for rows := r.Kvs; len(rows) > 0; {
		n, first := 1, target(rows[0])
		for n < len(rows) && proto.Equal(target(rows[n]), first) {
			n++
		}
		slices.SortFunc(rows[:n], func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		if n == len(rows) && r.More {
			for i := range rows {
				rows[i] = first
			}
		}
		rows = rows[n:]
	}
}
