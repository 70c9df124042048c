package api

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// fillRange converts an etcd range request into q.
func (s space) fillRange(q *kv.Range, r *pb.RangeRequest) {
	q.Keys = s.keys(r.Key, r.RangeEnd)
	q.Revision = revision(r.Revision)
	q.Limit = max(r.Limit, 0)
	q.KeysOnly = r.KeysOnly
	q.CountOnly = r.CountOnly
	q.Sort = kv.SortTarget(r.SortTarget)
	q.Descending = r.SortOrder == pb.RangeRequest_DESCEND
	q.ModMin, q.ModMax = between(r.MinModRevision, r.MaxModRevision)
	q.CreateMin, q.CreateMax = between(r.MinCreateRevision, r.MaxCreateRevision)
}

// revision converts the revision of a read. Zero and negative values mean the newest revision.
func revision(r int64) kv.Revision { return kv.Revision(max(r, 0)) }

// between converts the bounds of a revision filter. A negative upper bound matches no revision.
func between(from, to int64) (lowest, highest kv.Revision) {
	if to < 0 {
		return math.MaxInt64, 1
	}
	return revision(from), kv.Revision(to)
}

func (s space) put(r *pb.PutRequest) *kv.RevisionPut {
	return &kv.RevisionPut{
		Key: s.full(r.Key), Value: r.Value, Lease: kv.LeaseID(r.Lease),
		Previous: r.PrevKv, KeepValue: r.IgnoreValue, KeepLease: r.IgnoreLease,
	}
}

func (s space) deletion(r *pb.DeleteRangeRequest) *kv.RevisionDelete {
	return &kv.RevisionDelete{Keys: s.keys(r.Key, r.RangeEnd), Previous: r.PrevKv}
}

// transaction converts a validated etcd transaction.
func (s space) transaction(r *pb.TxnRequest) (*kv.Transaction, error) {
	t := &kv.Transaction{Compares: make([]kv.Compare, len(r.Compare))}
	for i, c := range r.Compare {
		if err := s.compare(&t.Compares[i], c); err != nil {
			return nil, err
		}
	}
	var err error
	if t.Then, err = s.operations(r.Success); err != nil {
		return nil, err
	}
	t.Else, err = s.operations(r.Failure)
	return t, err
}

func (s space) operations(ops []*pb.RequestOp) ([]kv.Operation, error) {
	out := make([]kv.Operation, len(ops))
	for i, op := range ops {
		switch o := op.Request.(type) {
		case *pb.RequestOp_RequestRange:
			out[i].Range = &kv.Range{}
			s.fillRange(out[i].Range, o.RequestRange)
			if o.RequestRange.Revision < 0 { // in a transaction, etcd does not read this as "newest"
				out[i].Range.Revision = kv.RevisionBelowAll
			}
		case *pb.RequestOp_RequestPut:
			out[i].Put = s.put(o.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			out[i].Delete = s.deletion(o.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			t, err := s.transaction(o.RequestTxn)
			if err != nil {
				return nil, err
			}
			out[i].Transaction = t
		}
	}
	return out, nil
}

// compare converts an etcd comparison into q. If the operand does not match the target, it is zero.
func (s space) compare(q *kv.Compare, c *pb.Compare) error {
	q.Keys = s.keys(c.Key, c.RangeEnd)
	q.Target = kv.CompareTarget(c.Target)
	q.Result = kv.CompareResult(c.Result)
	switch c.Target {
	case pb.Compare_VERSION:
		q.Number = c.GetVersion()
	case pb.Compare_CREATE:
		q.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		q.Number = c.GetModRevision()
	case pb.Compare_VALUE:
		q.Value = c.GetValue()
	case pb.Compare_LEASE:
		q.Number = c.GetLease()
	default:
		return grpcstatus.Errorf(codes.InvalidArgument, "etcdserver: unknown comparison target %d", c.Target)
	}
	if pb.Compare_CompareResult_name[int32(c.Result)] == "" {
		return grpcstatus.Errorf(codes.InvalidArgument, "etcdserver: unknown comparison result %d", c.Result)
	}
	return nil
}
