package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
)

// This file decodes the most frequent requests in their usual forms. proto.Unmarshal takes several
// times as long for them, above all for the oneof fields of a transaction. It remains in charge of
// all other requests, including malformed ones.

// decodedBytesMax is the size of the largest request that decodeCommon accepts. The decoded fields
// point into one copy of the request, which any one of them keeps in memory.
const decodedBytesMax = 64 << 10

// decodeCommon implements admission.Port.Decode. If it returns false, request may be partly filled.
func decodeCommon(request any, data mem.BufferSlice) bool {
	if data.Len() > decodedBytesMax {
		return false
	}
	switch r := request.(type) {
	case *pb.RangeRequest:
		return decodeRange(r, data.Materialize())
	case *pb.PutRequest:
		return decodePut(r, data.Materialize())
	case *pb.TxnRequest:
		return decodeTxn(r, data.Materialize())
	}
	return false
}

// fields iterates over the fields of an encoded message.
type fields struct {
	rest   []byte
	tag    uint64 // the field's number times 8, plus its wire type
	number int64
	bytes  []byte
}

// The wire types in a tag.
const asNumber, asBytes = uint64(protowire.VarintType), uint64(protowire.BytesType)

// next advances to the next field. A malformed field has tag 0, which no message knows.
func (f *fields) next() bool {
	if len(f.rest) == 0 {
		return false
	}
	tag, n := protowire.ConsumeVarint(f.rest)
	v, m := protowire.ConsumeVarint(f.rest[max(n, 0):])
	if n < 0 || m < 0 || tag&7 == asBytes && v > uint64(len(f.rest)-n-m) {
		f.tag, f.rest = 0, nil
		return true
	}
	if f.tag, f.number, f.rest = tag, int64(v), f.rest[n+m:]; tag&7 == asBytes {
		f.bytes, f.rest = f.rest[:v:v], f.rest[v:]
	}
	return true
}

func decodeRange(r *pb.RangeRequest, b []byte) bool {
	for f := (fields{rest: b}); f.next(); {
		switch f.tag {
		case 1<<3 | asBytes:
			r.Key = f.bytes
		case 2<<3 | asBytes:
			r.RangeEnd = f.bytes
		case 3<<3 | asNumber:
			r.Limit = f.number
		case 4<<3 | asNumber:
			r.Revision = f.number
		case 7<<3 | asNumber:
			r.Serializable = f.number != 0
		default:
			return false
		}
	}
	return true
}

func decodePut(r *pb.PutRequest, b []byte) bool {
	for f := (fields{rest: b}); f.next(); {
		switch f.tag {
		case 1<<3 | asBytes:
			r.Key = f.bytes
		case 2<<3 | asBytes:
			r.Value = f.bytes
		case 3<<3 | asNumber:
			r.Lease = f.number
		case 4<<3 | asNumber:
			r.PrevKv = f.number != 0
		default:
			return false
		}
	}
	return true
}

// decodeTxn accepts comparisons of one key's modification revision, ranges and puts. Kubernetes
// creates and updates objects with these.
func decodeTxn(r *pb.TxnRequest, b []byte) (ok bool) {
	for f := (fields{rest: b}); f.next(); {
		switch f.tag {
		case 1<<3 | asBytes:
			r.Compare, ok = appendCompare(r.Compare, f.bytes)
		case fieldSuccess<<3 | asBytes:
			r.Success, ok = appendOperation(r.Success, f.bytes)
		case fieldFailure<<3 | asBytes:
			r.Failure, ok = appendOperation(r.Failure, f.bytes)
		default:
			return false
		}
		if !ok {
			return false
		}
	}
	return true
}

func appendCompare(to []*pb.Compare, b []byte) ([]*pb.Compare, bool) {
	c := &struct {
		pb.Compare
		revision pb.Compare_ModRevision
	}{}
	for f := (fields{rest: b}); f.next(); {
		switch f.tag {
		case 1<<3 | asNumber:
			c.Result = pb.Compare_CompareResult(f.number)
		case 2<<3 | asNumber:
			c.Target = pb.Compare_CompareTarget(f.number)
		case 3<<3 | asBytes:
			c.Key = f.bytes
		case 6<<3 | asNumber:
			c.TargetUnion, c.revision.ModRevision = &c.revision, f.number
		default:
			return to, false
		}
	}
	return append(to, &c.Compare), true
}

// operation holds a RequestOp, its oneof field and its request in one allocation.
type operation[Choice, Request any] struct {
	op      pb.RequestOp
	choice  Choice
	request Request
}

func appendOperation(to []*pb.RequestOp, b []byte) ([]*pb.RequestOp, bool) {
	f := fields{rest: b}
	if !f.next() || len(f.rest) > 0 { // protobuf would merge a repeated field into the first
		return to, false
	}
	switch f.tag {
	case 1<<3 | asBytes:
		x := &operation[pb.RequestOp_RequestRange, pb.RangeRequest]{}
		x.op.Request, x.choice.RequestRange = &x.choice, &x.request
		return append(to, &x.op), decodeRange(&x.request, f.bytes)
	case 2<<3 | asBytes:
		x := &operation[pb.RequestOp_RequestPut, pb.PutRequest]{}
		x.op.Request, x.choice.RequestPut = &x.choice, &x.request
		return append(to, &x.op), decodePut(&x.request, f.bytes)
	}
	return to, false
}
