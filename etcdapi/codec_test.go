package etcdapi

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/kvd-db/kvd/proto/wire"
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

func (r randomResponses) put() *pb.PutResponse {
	return &pb.PutResponse{Header: r.header(), PrevKv: []*mvccpb.KeyValue{nil, r.row()}[r.IntN(2)]}
}

func (r randomResponses) txn() *pb.TxnResponse {
	m := &pb.TxnResponse{Header: r.header(), Succeeded: r.IntN(2) == 0}
	for range r.IntN(3) {
		m.Responses = append(m.Responses, []*pb.ResponseOp{
			{Response: &pb.ResponseOp_ResponsePut{ResponsePut: r.put()}},
			{Response: &pb.ResponseOp_ResponseRange{ResponseRange: r.rows()}},
			{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{Deleted: 1}}},
		}[r.IntN(3)])
	}
	return m
}

func TestResponsesAreEncodedAsByProtobuf(t *testing.T) {
	r, forms := randomResponses{rand.New(rand.NewPCG(1, 2))}, map[string]bool{}
	for range 300 {
		for _, m := range []proto.Message{r.rows(), r.put(), r.txn()} {
			want, _ := proto.Marshal(m)
			form := encoded(m)
			forms[fmt.Sprintf("%T", form)] = true
			if got, err := wire.Marshal(form); err != nil || !bytes.Equal(got.Materialize(), want) {
				t.Fatalf("%T differs from proto.Marshal (error %v) for %v", form, err, m)
			}
			if e, ok := form.(wire.Encoder); ok && e.EncodedLen() != len(want) {
				t.Fatalf("%T predicts %d bytes, want %d", form, e.EncodedLen(), len(want))
			}
		}
	}
	if len(forms) != 5 {
		t.Errorf("got the forms %v, want three encoders, pieces, and a plain transaction", forms)
	}
}

// TestEncodersKnowAllFields fails if a new release of etcd's API adds a field to a response, or to a
// request that sizeBound estimates.
func TestEncodersKnowAllFields(t *testing.T) {
	for m, want := range map[proto.Message]int{
		&pb.ResponseHeader{}: 4, &mvccpb.KeyValue{}: 6, &pb.RangeResponse{}: 4, &pb.PutResponse{}: 2, &pb.TxnResponse{}: 3,
		&pb.RangeStreamResponse{}: 1, &pb.RangeRequest{}: 13, &pb.PutRequest{}: 6, &pb.Compare{}: 9,
	} {
		if got := m.ProtoReflect().Descriptor().Fields().Len(); got != want {
			t.Errorf("%T has %d fields, but this package knows %d", m, got, want)
		}
	}
}

func commonRequests() []proto.Message {
	get := &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b"), Limit: 3, Revision: -1, Serializable: true}
	put := &pb.PutRequest{Key: []byte("a"), Value: bytes.Repeat([]byte("v"), 200), Lease: 7, PrevKv: true}
	return []proto.Message{get, put, &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("a"), Result: pb.Compare_LESS, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: get}}},
	}}
}

// FuzzDecodeCommon checks that decodeCommon agrees with protobuf on every request that it accepts.
func FuzzDecodeCommon(f *testing.F) {
	for _, m := range commonRequests() {
		b, _ := proto.Marshal(m)
		if !decodeCommon(m.ProtoReflect().New().Interface(), mem.BufferSlice{mem.SliceBuffer(b)}) {
			f.Errorf("%v was left to protobuf", m)
		}
		f.Add(b)
		f.Add(b[:len(b)-1])
		f.Add(append(b, b...))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range commonRequests() {
			got, want := m.ProtoReflect().New().Interface(), m.ProtoReflect().New().Interface()
			if !decodeCommon(got, mem.BufferSlice{mem.SliceBuffer(b)}) {
				continue
			}
			if err := proto.Unmarshal(b, want); err != nil || !proto.Equal(got, want) {
				t.Fatalf("%x was decoded as %v, but protobuf gives %v (error %v)", b, got, want, err)
			}
		}
	})
}

func TestLargeRequestsAreLeftToProtobuf(t *testing.T) {
	const aroundValue = 4 // the tag and the length
	for size, want := range map[int]bool{decodedBytesMax: true, decodedBytesMax + 1: false} {
		b, _ := proto.Marshal(&pb.PutRequest{Value: make([]byte, size-aroundValue)})
		if got := decodeCommon(&pb.PutRequest{}, mem.BufferSlice{mem.SliceBuffer(b)}); got != want || len(b) != size {
			t.Errorf("a request of %d bytes: decoded is %v, want %v at %d bytes", len(b), got, want, size)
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
