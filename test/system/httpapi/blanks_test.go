package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// ordinaryBlanks lists the fields that gRPC accepts if they are set but empty, by the reason. A field
// is named by the end of its path.
var ordinaryBlanks = map[string]string{
	"stored data may be empty":         "value",
	"0 is a number like any other":     "add delta at_least at_most",
	"a missing key has the version 0":  "version",
	"false is an ordinary value":       "exists initial all",
	"0 tries without waiting":          "wait",
	"they repeat the bounds of a read": "ranges.start ranges.end ranges.prefix",
}

func isOrdinary(path string) bool {
	for _, names := range ordinaryBlanks {
		if slices.ContainsFunc(strings.Fields(names), func(n string) bool { return strings.HasSuffix(path, "."+n) }) {
			return true
		}
	}
	return false
}

// eachBlank sets one field of m after another to its empty value, also in the messages that m contains,
// and calls visit. It skips the fields whose empty value gRPC does not transmit.
func eachBlank(m protoreflect.Message, path string, visit func(path string)) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		path := fmt.Sprint(path, ".", f.Name())
		if f.HasPresence() && !isOrdinary(path) {
			before := proto.Clone(m.Interface())
			if f.Kind() == protoreflect.BytesKind {
				m.Set(f, protoreflect.ValueOfBytes([]byte{}))
			} else {
				m.Set(f, m.NewField(f))
			}
			visit(path)
			proto.Reset(m.Interface())
			proto.Merge(m.Interface(), before)
		}
		switch {
		case f.IsList():
			for j := range m.Get(f).List().Len() {
				eachBlank(m.Get(f).List().Get(j).Message(), path, visit)
			}
		case f.Message() != nil && m.Has(f):
			eachBlank(m.Get(f).Message(), path, visit)
		}
	}
}

func blankFieldsOverGRPC(s caller) {
	const name = "grpc-blanks"
	s.ok(s.admin.Admin().CreateKeyspace(s.ctx, name, client.ByRange()))
	key, ttl := []byte("k"), durationpb.New(4*patience)
	put := &apipb.Write{Key: key, Op: &apipb.Write_Value{}}
	deletion := &apipb.Write{Op: &apipb.Write_DeleteRange{DeleteRange: &apipb.Range{Start: []byte("x"), End: []byte("y")}}}
	valid := map[protoreflect.Name]proto.Message{
		"Put":            &apipb.PutRequest{Keyspace: new(name), Key: key},
		"Read":           &apipb.ReadRequest{Keyspace: new(name), Keys: []*apipb.Key{{Key: key}}},
		"Delete":         &apipb.DeleteRequest{Keyspace: new(name), Key: []byte("other")},
		"DeleteRange":    &apipb.DeleteRangeRequest{Keyspace: new(name), Start: []byte("x"), End: []byte("y")},
		"DeleteBatch":    &apipb.DeleteBatchRequest{Keyspace: new(name), Start: []byte("x"), End: []byte("y")},
		"Add":            &apipb.AddRequest{Keyspace: new(name), Key: []byte("n")},
		"AddIf":          &apipb.AddIfRequest{Keyspace: new(name), Key: []byte("n"), AtLeast: new(int64)},
		"RenewTTL":       &apipb.RenewTTLRequest{Keyspace: new(name), Key: key, Ttl: ttl},
		"Commit":         &apipb.CommitRequest{Keyspace: new(name), Writes: []*apipb.Write{put, deletion}, Fences: []*apipb.Fence{{Key: []byte("f"), Token: 1}}},
		"Outcome":        &apipb.OutcomeRequest{Of: &apipb.OutcomeRequest_IdempotencyKey{IdempotencyKey: name}},
		"Watch":          &apipb.WatchRequest{Keyspace: new(name)},
		"GrantLease":     &apipb.GrantLeaseRequest{Ttl: ttl},
		"CreateKeyspace": &apipb.CreateKeyspaceRequest{Name: name + "2"},
	}
	conn, services := s.grpc(s.nodes[0]), apipb.File_proto_apipb_api_proto.Services()
	call := func(m protoreflect.MethodDescriptor, request proto.Message) error {
		stream, err := conn.NewStream(s.ctx, &grpc.StreamDesc{ServerStreams: m.IsStreamingServer()}, fmt.Sprint("/", m.Parent().FullName(), "/", m.Name()))
		s.ok(err)
		s.ok(stream.SendMsg(request))
		return stream.RecvMsg(&emptypb.Empty{})
	}
	for i := range services.Len() {
		for j := range services.Get(i).Methods().Len() {
			m := services.Get(i).Methods().Get(j)
			request := valid[m.Name()]
			if request == nil { // the request has other faults too, so the error must name the blank
				bare := dynamicpb.NewMessage(m.Input())
				eachBlank(bare, string(m.Name()), func(path string) {
					name := path[strings.LastIndex(path, ".")+1:]
					if err := call(m, bare); err == nil || !strings.Contains(err.Error(), name+" is empty") {
						s.Errorf("%s is blank: got %v", path, err)
					}
				})
				continue
			}
			eachBlank(request.ProtoReflect(), string(m.Name()), func(path string) {
				if err := call(m, request); err == nil || kindOf(request, err) != kvpb.ErrorKind_ERROR_KIND_INVALID {
					s.Errorf("%s is blank: got %v", path, err)
				}
			})
			s.ok(call(m, request))
		}
	}
}
