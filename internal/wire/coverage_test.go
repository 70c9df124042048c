package wire

import (
	"context"
	"reflect"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// variants returns one T for each pointer field of T, in which only that field is set.
func variants[T any]() map[string]*T {
	all := map[string]*T{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		if f.Type.Kind() == reflect.Pointer {
			all[f.Name] = new(T)
			reflect.ValueOf(all[f.Name]).Elem().FieldByIndex(f.Index).Set(reflect.New(f.Type.Elem()))
		}
	}
	return all
}

func isSet(v any, field string) bool { return !reflect.ValueOf(v).Elem().FieldByName(field).IsNil() }

// roundTrip encodes and decodes a request as a client's, or else as a node's.
func roundTrip(t *testing.T, q *kv.Request) (*kv.Request, *kv.Error) {
	t.Helper()
	var op Op
	if DecodeRequest(frames(t, AppendRequest(AppendHead(nil, 42), 1, time.Second, q))[0].Body, &op) == nil {
		return &op.Request, nil
	}
	return DecodeCall(AppendCall(nil, q))
}

func TestEveryRequestHasEncoding(t *testing.T) {
	requests, revisioned := variants[kv.Request](), variants[kv.RevisionedRequest]()
	requests["Revisioned"].Revisioned = revisioned["Range"]
	for name, q := range requests {
		if got, err := roundTrip(t, q); err != nil || !isSet(got, name) {
			t.Errorf("Request.%s does not survive encoding: %+v, %v", name, got, err)
		}
	}
	revisioned["Lease"].Lease.List = true
	revisioned["Scope"].Transaction = &kv.Transaction{}
	revisioned["Receipt"].Receipt = &kv.ReceiptQuery{ID: kv.WriteID{Node: 1, Seq: 1, Term: 1}, Write: revisioned["Transaction"]}
	for name, q := range revisioned {
		if got, err := roundTrip(t, &kv.Request{Revisioned: q}); err != nil || !isSet(got.Revisioned, name) {
			t.Errorf("RevisionedRequest.%s does not survive encoding: %+v, %v", name, got, err)
		}
	}
}

// recordingConn is a gRPC connection that only records the method that was called.
type recordingConn struct {
	grpc.ClientConnInterface
	method string
}

func (c *recordingConn) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	c.method = method
	return nil
}

// TestEveryAdminRequestHasMethod checks that admin requests and the methods of service Admin
// correspond one to one. TestEveryMethodHasRule in package access requires a rule for each method.
func TestEveryAdminRequestHasMethod(t *testing.T) {
	requests := variants[kv.AdminRequest]()
	requests["SetKeyspace.Replicas"] = &kv.AdminRequest{SetKeyspace: &kv.SetKeyspace{Replicas: 5}}
	requests["NodeStatus.Hot"] = &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Hot: true}}
	requests["NodeStatus.Clients"] = &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Clients: true}}
	requests["Hold.End"] = &kv.AdminRequest{Hold: &kv.Hold{End: true}}
	requests["Status.Operators"] = &kv.AdminRequest{Status: &kv.StatusQuery{Operators: true}}
	requests["Status.Members"] = &kv.AdminRequest{Status: &kv.StatusQuery{Members: &kv.MembersQuery{}}}
	requests["Status.Backup"] = &kv.AdminRequest{Status: &kv.StatusQuery{Backup: &kv.BackupReport{}}}
	requests["NodeStatus.Lifetime"] = &kv.AdminRequest{NodeStatus: &kv.NodeQuery{Lifetime: &kv.LifetimeQuery{}}}
	requests["SetDuty.Member"] = &kv.AdminRequest{SetDuty: &kv.SetDuty{Member: &kv.MemberChange{}}}
	for name, p := range variants[kv.PolicyRequest]() {
		requests["Policy."+name] = &kv.AdminRequest{Policy: p}
	}
	callers := map[string]string{}
	for name, q := range requests {
		conn := &recordingConn{}
		if _, err := CallAdmin(t.Context(), kvpb.NewAdminClient(conn), q); err != nil {
			t.Errorf("CallAdmin cannot send AdminRequest.%s: %v", name, err)
		} else if other := callers[conn.method]; other != "" {
			t.Errorf("AdminRequest.%s and AdminRequest.%s both call %s", name, other, conn.method)
		}
		callers[conn.method] = name
	}
	for _, m := range kvpb.Admin_ServiceDesc.Methods {
		if callers["/"+kvpb.Admin_ServiceDesc.ServiceName+"/"+m.MethodName] == "" {
			t.Errorf("no AdminRequest calls the method %s", m.MethodName)
		}
	}
}
