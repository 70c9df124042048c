package api

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/kvd-db/kvd/kv"
)

// Responses alias the keys and values of the store's response instead of copying them.

// rangeResponse combines a response, its header and its first row in one allocation, because most
// ranges read a single key.
type rangeResponse struct {
	response pb.RangeResponse
	header   pb.ResponseHeader
	row      mvccpb.KeyValue
	rows     [1]*mvccpb.KeyValue
}

func newRangeResponse(r *kv.Result) *rangeResponse {
	a := &rangeResponse{}
	a.response.Header = &a.header
	a.response.Count = r.Count
	a.response.More = r.More
	if len(r.Rows) == 1 {
		fillRow(&a.row, &r.Rows[0])
		a.rows[0] = &a.row
		a.response.Kvs = a.rows[:]
	} else {
		a.response.Kvs = appendRows(nil, r.Rows)
	}
	return a
}

func fillRow(m *mvccpb.KeyValue, r *kv.KeyValue) {
	m.Key = user(r.Key)
	m.Value = r.Value
	m.CreateRevision = int64(r.CreateRevision)
	m.ModRevision = int64(r.ModRevision)
	m.Version = r.Version
	m.Lease = int64(r.Lease)
}

func appendRows(to []*mvccpb.KeyValue, rows []kv.KeyValue) []*mvccpb.KeyValue {
	messages := make([]mvccpb.KeyValue, len(rows))
	to = slices.Grow(to, len(rows))
	for i := range rows {
		fillRow(&messages[i], &rows[i])
		to = append(to, &messages[i])
	}
	return to
}

// putResponse combines a response and its header in one allocation.
type putResponse struct {
	response pb.PutResponse
	header   pb.ResponseHeader
}

func newPutResponse(r *kv.Result) *putResponse {
	a := &putResponse{}
	a.response.Header = &a.header
	if len(r.Rows) > 0 {
		a.response.PrevKv = appendRows(nil, r.Rows[:1])[0]
	}
	return a
}

func newDeleteResponse(r *kv.Result) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{}, Deleted: r.Count, PrevKvs: appendRows(nil, r.Rows)}
}

// txnResponses builds the responses to the operations of a transaction. Operations before the first
// change report the preceding revision. From the first change on, they report the transaction's own
// revision.
type txnResponses struct{ before, now int64 }

// newTxnResponses returns a builder, given the keyspace's revision after the transaction.
func newTxnResponses(revision kv.Revision, r *pb.TxnRequest, succeeded bool, results []kv.Result) txnResponses {
	before := int64(revision)
	if changed(r, succeeded, results) {
		before--
	}
	return txnResponses{before: before, now: before}
}

// branch returns the operations of the branch that was executed.
func branch(r *pb.TxnRequest, succeeded bool) []*pb.RequestOp {
	if succeeded {
		return r.Success
	}
	return r.Failure
}

// changed reports whether a transaction changed anything.
func changed(r *pb.TxnRequest, succeeded bool, results []kv.Result) bool {
	for i, op := range branch(r, succeeded) {
		if i == len(results) {
			break
		}
		x := &results[i]
		if op.GetRequestPut() != nil || op.GetRequestDeleteRange() != nil && x.Count > 0 {
			return true
		}
		t := op.GetRequestTxn()
		if t != nil && x.Transaction != nil && changed(t, x.Transaction.Succeeded, x.Transaction.Results) {
			return true
		}
	}
	return false
}

func (a *txnResponses) list(r *pb.TxnRequest, succeeded bool, results []kv.Result) []*pb.ResponseOp {
	ops := branch(r, succeeded)
	out := make([]*pb.ResponseOp, min(len(ops), len(results)))
	for i := range out {
		out[i] = a.one(ops[i], &results[i])
	}
	return out
}

func (a *txnResponses) one(op *pb.RequestOp, x *kv.Result) *pb.ResponseOp {
	switch o := op.Request.(type) {
	case *pb.RequestOp_RequestRange:
		m := newRangeResponse(x)
		m.header.Revision = a.now
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &m.response}}
	case *pb.RequestOp_RequestPut:
		a.now = a.before + 1
		m := newPutResponse(x)
		m.header.Revision = a.now
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &m.response}}
	case *pb.RequestOp_RequestDeleteRange:
		if x.Count > 0 {
			a.now = a.before + 1
		}
		m := newDeleteResponse(x)
		m.Header.Revision = a.now
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: m}}
	case *pb.RequestOp_RequestTxn:
		m := &pb.TxnResponse{Header: &pb.ResponseHeader{}}
		if t := x.Transaction; t != nil {
			m.Succeeded = t.Succeeded
			m.Responses = a.list(o.RequestTxn, t.Succeeded, t.Results)
		}
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: m}}
	}
	return &pb.ResponseOp{}
}
