package api

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/internal/wire"
)

// randomResponses builds responses in which every field is sometimes absent.
type randomResponses struct{ *rand.Rand }

func (r randomResponses) number() int64 { return []int64{0, 1, -1, 300, r.Int64()}[r.IntN(5)] }

func (r randomResponses) header() *pb.ResponseHeader {
	if r.IntN(4) == 0 {
		return nil
	}
	return &pb.ResponseHeader{ClusterId: uint64(r.number()), MemberId: uint64(r.number()), Revision: r.number(), RaftTerm: uint64(r.number())}
}

func (r randomResponses) row() *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: fmt.Append(nil, r.Int())[:r.IntN(3)], Value: bytes.Repeat([]byte{byte(r.Int())}, r.IntN(4)*pieceBytesMin/2),
		CreateRevision: r.number(), ModRevision: r.number(), Version: r.number(), Lease: r.number(),
	}
}

func (r randomResponses) rows() *pb.RangeResponse {
	m := &pb.RangeResponse{Header: r.header(), More: r.IntN(2) == 0, Count: r.number()}
	for range []int{0, 1, 5, localPageKeysMin}[r.IntN(4)] {
		m.Kvs = append(m.Kvs, r.row())
	}
	return m
}

func TestResponsesAreEncodedAsByProtobuf(t *testing.T) {
	r, forms := randomResponses{rand.New(rand.NewPCG(1, 2))}, map[string]bool{}
	for range 300 {
		m := r.rows()
		want, _ := proto.Marshal(m)
		form := encoded(m)
		forms[fmt.Sprintf("%T", form)] = true
		if got, err := wire.Marshal(form); err != nil || !bytes.Equal(got.Materialize(), want) {
			t.Fatalf("%T differs from proto.Marshal (error %v) for %v", form, err, m)
		}
	}
	if len(forms) != 2 {
		t.Errorf("got the forms %v, want pieces and a plain response", forms)
	}
}

// TestEncodersKnowAllFields fails if a new release of etcd's API adds a field to a response, or to a
// request that sizeBound estimates.
func TestEncodersKnowAllFields(t *testing.T) {
	for m, want := range map[proto.Message]int{
		&pb.ResponseHeader{}: 4, &mvccpb.KeyValue{}: 6, &pb.RangeResponse{}: 4,
		&pb.RangeStreamResponse{}: 1, &pb.RangeRequest{}: 13, &pb.PutRequest{}: 6, &pb.Compare{}: 9,
	} {
		if got := m.ProtoReflect().Descriptor().Fields().Len(); got != want {
			t.Errorf("%T has %d fields, but this package knows %d", m, got, want)
		}
	}
}

func TestSizeBoundIsNeverTooLow(t *testing.T) {
	b := make([]byte, 1<<21)
	get := &pb.RangeRequest{
		Key: b, RangeEnd: b, Limit: -1, Revision: -1, SortOrder: -1, SortTarget: -1, Serializable: true, KeysOnly: true, CountOnly: true,
		MinModRevision: -1, MaxModRevision: -1, MinCreateRevision: -1, MaxCreateRevision: -1,
	}
	put := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: b, Value: b, Lease: -1}}}}}
	for i, r := range []*pb.TxnRequest{
		put,
		{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: get}}}},
		{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: put}}}},
		{Compare: []*pb.Compare{{Result: -1, Target: -1, Key: b, RangeEnd: b, TargetUnion: &pb.Compare_Value{Value: b}}}},
	} {
		if bound, size := sizeBound(r), proto.Size(r); bound < size {
			t.Errorf("request %d has %d bytes, but its bound is %d", i, size, bound)
		}
	}
}
