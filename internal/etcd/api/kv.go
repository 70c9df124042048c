package api

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/kv"
)

// kvService implements etcd's KV service.
type kvService struct {
	pb.UnimplementedKVServer
	server   *Server
	listings atomic.Int32 // calls of Range in progress that may take several pages
}

// Range implements pb.KVServer.
func (s *kvService) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	if err := s.server.options.admitRange(ctx, r); err != nil {
		return nil, err
	}
	if response, err := s.short(ctx, r); response != nil || err != nil {
		return response, err
	}
	var answer *rangeResponse
	head, more, err := s.pages(ctx, r, 0, func(page *kv.Result) error {
		if answer == nil {
			answer = newRangeResponse(page)
		} else {
			answer.response.Kvs = appendRows(answer.response.Kvs, page.Rows)
		}
		return nil
	})
	// The revision of the first page may have been compacted, or a later page may have been sent to a
	// replica that lacks it.
	if r.Revision <= 0 && (errors.Is(err, rpctypes.ErrGRPCCompacted) || errors.Is(err, rpctypes.ErrGRPCFutureRev)) {
		answer = nil // release the pages read so far
		if head, err = s.whole(ctx, r); err == nil {
			answer, more = newRangeResponse(&head.Revisioned.Results[0]), head.Revisioned.Results[0].More
		}
	}
	if err != nil {
		return nil, err
	}
	answer.response.More = more
	s.server.fill(&answer.header, head)
	return &answer.response, nil
}

// streamPageBytes is the page size of one RangeStream message.
const streamPageBytes = 1 << 20

// RangeStream implements pb.KVServer.
func (s *kvService) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	if err := checkRange(r); err != nil {
		return err
	}
	if r.SortOrder != pb.RangeRequest_NONE &&
		(r.SortTarget != pb.RangeRequest_KEY || r.SortOrder != pb.RangeRequest_ASCEND) {
		return grpcstatus.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0 {
		return grpcstatus.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	if err := s.server.options.admitRange(stream.Context(), r); err != nil {
		return err
	}
	var last *streamPage // held back, because the final message carries the header
	head, more, err := s.pages(stream.Context(), r, streamPageBytes, func(page *kv.Result) error {
		if last != nil {
			if err := stream.SendMsg(last); err != nil {
				return err
			}
		}
		last = &streamPage{rows: page.Rows}
		return nil
	})
	if r.Revision <= 0 && errors.Is(err, rpctypes.ErrGRPCFutureRev) {
		// The replica lacks the revision of the first page.
		return rpctypes.ErrGRPCNoLeader
	} else if err != nil {
		return err
	}
	last.end.Header = s.server.header(head)
	last.end.More = more
	last.end.Count = head.Revisioned.Result.Count
	return stream.SendMsg(last)
}

// writeRequest holds a transaction with a single operation in one allocation.
type writeRequest struct {
	kv.RevisionedRequest
	transaction kv.Transaction
	operations  [1]kv.Operation
}

// write executes a single operation as a transaction.
func (s *kvService) write(ctx context.Context, o kv.Operation) (*kv.Response, *kv.Result, error) {
	q := &writeRequest{operations: [1]kv.Operation{o}}
	q.transaction.Then = q.operations[:]
	q.Transaction = &q.transaction
	a, err := s.change(ctx, &q.RevisionedRequest)
	if err != nil {
		return nil, nil, err
	}
	if len(a.Revisioned.Results) != 1 {
		return nil, nil, status(kv.Errorf(kv.Internal, "the store returned %d results for a single operation",
			len(a.Revisioned.Results)))
	}
	return a, &a.Revisioned.Results[0], nil
}

// change sends a transaction to the store. Unlike Server.ask, it reports NotFound as a missing key.
func (s *kvService) change(ctx context.Context, q *kv.RevisionedRequest) (*kv.Response, error) {
	a, err := s.server.options.Store.Ask(ctx, q)
	s.server.calls.countProposal(q, err)
	if err != nil && err.Kind == kv.NotFound && requiresKey(q.Transaction) {
		return nil, rpctypes.ErrGRPCKeyNotFound
	}
	return s.server.observeResponse(a, err)
}

// requiresKey reports whether a transaction has a put that fails if its key is missing. For any other
// transaction, NotFound means that the keyspace was dropped.
func requiresKey(t *kv.Transaction) bool {
	requires := func(o kv.Operation) bool {
		return o.Put != nil && (o.Put.KeepValue || o.Put.KeepLease) ||
			o.Transaction != nil && requiresKey(o.Transaction)
	}
	return slices.ContainsFunc(t.Then, requires) || slices.ContainsFunc(t.Else, requires)
}

// Put implements pb.KVServer.
func (s *kvService) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	// Only a put that may be near the limit pays for computing its exact size.
	if bytesMax := s.server.options.RequestBytesMax; len(r.Key)+len(r.Value) > bytesMax/2 {
		if err := checkSize(r, bytesMax); err != nil {
			return nil, err
		}
	}
	a, result, err := s.write(ctx, kv.Operation{Put: s.server.space.put(r)})
	if err != nil {
		return nil, err
	}
	m := newPutResponse(result)
	s.server.fill(&m.header, a)
	return &m.response, nil
}

// DeleteRange implements pb.KVServer.
func (s *kvService) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	a, result, err := s.write(ctx, kv.Operation{Delete: s.server.space.deletion(r)})
	if err != nil {
		return nil, err
	}
	m := newDeleteResponse(result)
	s.server.fill(m.Header, a)
	return m, nil
}

// Txn implements pb.KVServer.
func (s *kvService) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r, s.server.options.TxnOpsMax); err != nil {
		return nil, err
	}
	if err := checkDuplicateKeys(r); err != nil {
		return nil, err
	}
	if bytesMax := s.server.options.RequestBytesMax; sizeBound(r) > bytesMax {
		if err := checkSize(r, bytesMax); err != nil {
			return nil, err
		}
	}
	if err := checkDepth(r); err != nil {
		return nil, err
	}
	t, err := s.server.space.transaction(r)
	if err != nil {
		return nil, err
	}
	var a *kv.Response
	if q := (&kv.RevisionedRequest{Transaction: t}); serializable(r) {
		a, err = s.server.observeResponse(s.server.readSerializable(ctx, q))
	} else {
		a, err = s.change(ctx, q)
	}
	if err != nil {
		return nil, err
	}
	x := a.Revisioned
	ops := newTxnResponses(x.Revision, r, x.Succeeded, x.Results)
	return &pb.TxnResponse{
		Header:    s.server.header(a),
		Succeeded: x.Succeeded,
		Responses: ops.list(r, x.Succeeded, x.Results),
	}, nil
}

// serializable reports whether all operations of a transaction are serializable ranges. A
// transaction with only comparisons has not opted in, and stays linearizable.
func serializable(r *pb.TxnRequest) bool {
	other := func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() }
	return len(r.Success)+len(r.Failure) > 0 && !slices.ContainsFunc(r.Success, other) &&
		!slices.ContainsFunc(r.Failure, other)
}

// Compact implements pb.KVServer. Old versions are removed in the background. A request with
// Physical set does not wait for that either, because no read can see those versions any more.
func (s *kvService) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if r.Revision < 0 { // older than any revision
		return nil, rpctypes.ErrGRPCCompacted
	}
	a, err := s.server.ask(ctx, &kv.RevisionedRequest{Compact: &kv.Compact{Revision: kv.Revision(r.Revision)}})
	if err != nil {
		return nil, err
	}
	raise(&s.server.newest.compacted, uint64(r.Revision))
	return &pb.CompactionResponse{Header: s.server.header(a)}, nil
}
