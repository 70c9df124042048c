package differential

import (
	"fmt"
	"regexp"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// difference names the first field in which kvd's response differs from etcd's; "" if none does.
// Of a header only the revision counts, since the rest identifies the server.
func difference(got, want protoreflect.Message) string {
	fields := want.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		g, w := got.Get(f), want.Get(f)
		switch {
		case f.Name() == "header":
			revision := f.Message().Fields().ByName("revision")
			if g, w := g.Message().Get(revision).Int(), w.Message().Get(revision).Int(); g != w {
				return fmt.Sprintf(".header.revision: kvd %d, etcd %d", g, w)
			}
		case f.IsList():
			g, w := g.List(), w.List()
			for j := range min(g.Len(), w.Len()) {
				if d := valueDifference(f, g.Get(j), w.Get(j)); d != "" {
					return fmt.Sprintf(".%s[%d]%s", f.Name(), j, d)
				}
			}
			if g.Len() != w.Len() {
				return fmt.Sprintf(".%s: kvd has %d, etcd %d", f.Name(), g.Len(), w.Len())
			}
		case f.Message() != nil && got.Has(f) != want.Has(f):
			return fmt.Sprintf(".%s is present: kvd %t, etcd %t", f.Name(), got.Has(f), want.Has(f))
		case got.Has(f) || want.Has(f):
			if d := valueDifference(f, g, w); d != "" {
				return fmt.Sprintf(".%s%s", f.Name(), d)
			}
		}
	}
	return ""
}

func valueDifference(f protoreflect.FieldDescriptor, got, want protoreflect.Value) string {
	switch {
	case f.Message() != nil:
		return difference(got.Message(), want.Message())
	case got.Equal(want):
		return ""
	case f.Kind() == protoreflect.BytesKind:
		return fmt.Sprintf(": kvd %.40q (%d bytes), etcd %.40q (%d bytes)", got.Bytes(), len(got.Bytes()), want.Bytes(), len(want.Bytes()))
	}
	return fmt.Sprintf(": kvd %v, etcd %v", got, want)
}

var quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// describe prints a request with its long keys and values cut short.
func describe(q proto.Message) string {
	text := quoted.ReplaceAllStringFunc(prototext.MarshalOptions{}.Format(q), func(s string) string {
		if len(s) > 40 {
			return s[:32] + `..."`
		}
		return s
	})
	return fmt.Sprintf("%T %.3000s", q, text)
}

func TestDifference(t *testing.T) {
	response := func(change func(*pb.PutResponse)) protoreflect.Message {
		put := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: 2}, PrevKv: &mvccpb.KeyValue{Value: []byte("a")}}
		change(put)
		return (&pb.TxnResponse{Responses: []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponsePut{ResponsePut: put}}}}).ProtoReflect()
	}
	const at = ".responses[0].response_put"
	for want, change := range map[string]func(*pb.PutResponse){
		"":                                     func(r *pb.PutResponse) { r.Header.MemberId = 1 },
		at + ".header.revision: kvd 3, etcd 2": func(r *pb.PutResponse) { r.Header.Revision++ },
		at + ".prev_kv is present: kvd false, etcd true":            func(r *pb.PutResponse) { r.PrevKv = nil },
		at + ".prev_kv.lease: kvd 1, etcd 0":                        func(r *pb.PutResponse) { r.PrevKv.Lease = 1 },
		at + `.prev_kv.value: kvd "" (0 bytes), etcd "a" (1 bytes)`: func(r *pb.PutResponse) { r.PrevKv.Value = nil },
	} {
		if got := difference(response(change), response(func(*pb.PutResponse) {})); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
