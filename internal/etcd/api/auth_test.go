package api

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/kv"
)

// protected is a server with etcd authentication and a plain connection to it. The users root and
// app have the password "secret". app may read "r/", write "w/", and do both in "x/". The cluster's
// own user "own" may write "own/".
type protected struct {
	guarded
	auth  kv.EtcdAuth
	plain *grpc.ClientConn
}

func serveProtected(t *testing.T, configure func(*Options)) *protected {
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
	t.Cleanup(cancel)
	p := &protected{guarded: guarded{T: t, ctx: ctx, model: newModel()}}
	prefix := func(a kv.EtcdAccess, key string) kv.EtcdPermission {
		return kv.EtcdPermission{Access: a, Key: []byte(key), End: kv.PrefixEnd([]byte(key))}
	}
	p.auth = kv.EtcdAuth{
		Enabled: true, Revision: 5,
		Users: []kv.EtcdUser{
			{Name: "app", PasswordHash: hashOf(t, "secret"), Roles: []string{"apps"}},
			{Name: "root", PasswordHash: hashOf(t, "secret"), Roles: []string{"root"}},
		},
		Roles: []kv.EtcdRole{{Name: "apps", Permissions: []kv.EtcdPermission{prefix(kv.EtcdRead, "r/"), prefix(kv.EtcdWrite, "w/"), prefix(kv.EtcdReadWrite, "x/")}}},
	}
	o := Options{
		Store: p.model, Keyspace: 9, Cluster: clusterID, Member: memberID, Guard: access.NewGuard(true), Scratch: t.TempDir(), PasswordCost: bcrypt.MinCost,
		ChangeAuth: func(context.Context, *kv.EtcdAuthChange) *kv.Error { return nil },
	}
	o.Guard.SetPolicy(p.policy())
	if configure != nil {
		configure(&o)
	}
	p.server = New(o)
	t.Cleanup(p.server.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	p.ok(l, err)
	p.server.Serve(l)
	p.plain, err = grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	p.ok(nil, err)
	t.Cleanup(func() { _ = p.plain.Close() })
	return p
}

func hashOf(t *testing.T, password string) []byte {
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

func (p *protected) policy() *kv.Policy {
	auth := p.auth
	auth.Users = slices.Clone(auth.Users)
	return &kv.Policy{
		Keyspaces: []kv.Keyspace{{ID: 9, Name: "etcd", Scheme: kv.SchemeRevisioned}},
		Users:     []kv.User{{Name: "own", Grants: []kv.Grant{{Verb: kv.VerbWrite, Keyspace: 9, Prefix: []byte("own/")}}}},
		Etcd:      []kv.KeyspaceEtcdAuth{{Keyspace: 9, TokenKey: kv.EtcdTokenKey{1}, Auth: auth}},
	}
}

// publish makes the server enforce p.auth.
func (p *protected) publish() { p.server.options.Guard.SetPolicy(p.policy()) }

// as returns a context with a new token of a user.
func (p *protected) as(user string) context.Context {
	p.Helper()
	a, err := pb.NewAuthClient(p.plain).Authenticate(p.ctx, &pb.AuthenticateRequest{Name: user, Password: "secret"})
	p.ok(a, err)
	return metadata.AppendToOutgoingContext(p.ctx, "token", a.Token)
}

func (p *protected) fails(what string, want, err error) {
	p.Helper()
	if !errors.Is(err, want) {
		p.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// try sends one request on any method, and returns the error of the first response. It converts the
// refusal of a watcher to its error.
func try(ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_, _ = s.SendMsg(request), s.CloseSend() // RecvMsg returns the status
	if method != pb.Watch_Watch_FullMethodName {
		return s.RecvMsg(&emptypb.Empty{})
	}
	var a pb.WatchResponse
	if err := s.RecvMsg(&a); err != nil || !a.Canceled {
		return err
	}
	for _, err := range append([]error{rpctypes.ErrGRPCPermissionDenied}, authStatuses...) {
		if a.CancelReason == err.Error() {
			return err
		}
	}
	return errors.New(a.CancelReason)
}

// keyedCall is a request about one key, and the prefixes in which app may make it.
type keyedCall struct {
	allowed string
	request func(key []byte) proto.Message
}

// keyedCalls has every method whose request names keys, by the last part of its name.
func keyedCalls() map[string][]keyedCall {
	type m = proto.Message
	end := kv.PrefixEnd
	nested := func(op *pb.RequestOp) m {
		inner := &pb.TxnRequest{Failure: []*pb.RequestOp{op}} // the branch that is not taken
		return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}}
	}
	leader := func(k []byte) *recipespb.LeaderKey { return &recipespb.LeaderKey{Name: k, Key: k} }
	ranges := []keyedCall{
		{"rx", func(k []byte) m { return &pb.RangeRequest{Key: k} }},
		{"rx", func(k []byte) m {
			return &pb.RangeRequest{Key: k, RangeEnd: end(k), Serializable: true, CountOnly: true}
		}},
		{"", func(k []byte) m { return &pb.RangeRequest{Key: k, RangeEnd: []byte{0}} }},
	}
	watch := func(k, end []byte) m {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: k, RangeEnd: end}}}
	}
	return map[string][]keyedCall{
		"Range": ranges, "RangeStream": ranges,
		"Put": {{"wx", func(k []byte) m { return &pb.PutRequest{Key: k} }}},
		"DeleteRange": {
			{"wx", func(k []byte) m { return &pb.DeleteRangeRequest{Key: k} }},
			{"", func(k []byte) m { return &pb.DeleteRangeRequest{Key: k, RangeEnd: []byte("z")} }},
		},
		"Txn": {
			{"rx", func(k []byte) m { return &pb.TxnRequest{Compare: []*pb.Compare{{Key: k}}} }},
			{"", func(k []byte) m { return &pb.TxnRequest{Compare: []*pb.Compare{{Key: k, RangeEnd: []byte("z")}}} }},
			{"rx", func(k []byte) m {
				return nested(&pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: k}}})
			}},
			{"wx", func(k []byte) m {
				return nested(&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: k}}})
			}},
			{"wx", func(k []byte) m {
				return nested(&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: k}}})
			}},
		},
		"Watch": {
			{"rx", func(k []byte) m { return watch(k, nil) }},
			{"", func(k []byte) m { return watch(k, []byte{0}) }},
		},
		"Lock":     {{"x", func(k []byte) m { return &recipespb.LockRequest{Name: append(k, "lock"...), Lease: 7} }}},
		"Unlock":   {{"wx", func(k []byte) m { return &recipespb.UnlockRequest{Key: k} }}},
		"Campaign": {{"x", func(k []byte) m { return &recipespb.CampaignRequest{Name: append(k, "vote"...), Lease: 7} }}},
		"Proclaim": {{"x", func(k []byte) m { return &recipespb.ProclaimRequest{Leader: leader(k)} }}},
		"Resign":   {{"x", func(k []byte) m { return &recipespb.ResignRequest{Leader: leader(k)} }}},
		"Leader":   {{"rx", func(k []byte) m { return &recipespb.LeaderRequest{Name: append(k, "led"...)} }}},
		"Observe":  {{"rx", func(k []byte) m { return &recipespb.LeaderRequest{Name: append(k, "led"...)} }}},
	}
}

// keylessCalls has the other methods, by the least that a caller must be. The lease calls that
// depend on a lease's keys are tested with a real leader, in package port.
var keylessCalls = map[string]string{
	"anybody": "Authenticate AuthStatus",
	"user":    "LeaseGrant LeaseRevoke LeaseKeepAlive LeaseTimeToLive LeaseLeases Status Alarm MemberList",
	"root": "Compact Hash HashKV Snapshot AuthEnable AuthDisable UserAdd UserGet UserList UserDelete UserChangePassword UserGrantRole UserRevokeRole " +
		"RoleAdd RoleGet RoleList RoleDelete RoleGrantPermission RoleRevokePermission",
	"manager": "Defragment MoveLeader Downgrade MemberAdd MemberRemove MemberUpdate MemberPromote",
}

// askForPrevious sets every field prev_kv in a message, and reports whether there was one.
func askForPrevious(m protoreflect.Message) (found bool) {
	if f := m.Descriptor().Fields().ByName("prev_kv"); f != nil {
		m.Set(f, protoreflect.ValueOfBool(true))
		found = true
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				found = askForPrevious(v.List().Get(i).Message()) || found
			}
		default:
			found = askForPrevious(v.Message()) || found
		}
		return true
	})
	return found
}

// TestRoleRangeIsEnforcedOnEveryCall fails for a new method until it is in keyedCalls or
// keylessCalls.
func TestRoleRangeIsEnforcedOnEveryCall(t *testing.T) {
	p := serveProtected(t, nil)
	app, root := p.as("app"), p.as("root")
	p.ok(pb.NewLeaseClient(p.plain).LeaseGrant(app, &pb.LeaseGrantRequest{ID: 7, TTL: 600}))
	for _, key := range []string{"r/led/1", "x/led/1"} {
		p.ok(pb.NewKVClient(p.plain).Put(root, &pb.PutRequest{Key: []byte(key)}))
	}
	expect := func(ctx context.Context, allowed bool, method string, request proto.Message) {
		t.Helper()
		if err := try(ctx, p.plain, method, request); allowed && grpcstatus.Code(err) == codes.PermissionDenied || !allowed && !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
			t.Errorf("%s {%v}: got %v; allowed: %v", method, request, err, allowed)
		}
	}
	for service, info := range p.server.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			method, request := "/"+service+"/"+m.Name, proto.Message(&emptypb.Empty{})
			if isHealthMethod(method) {
				continue
			}
			for _, c := range keyedCalls()[m.Name] {
				for _, prefix := range "rwxy" {
					request = c.request([]byte{byte(prefix), '/'})
					allowed := strings.ContainsRune(c.allowed, prefix)
					expect(app, allowed, method, request)
					if askForPrevious(request.ProtoReflect()) {
						expect(app, allowed && prefix != 'w', method, request)
					}
				}
			}
			is := func(class string) bool { return slices.Contains(strings.Fields(keylessCalls[class]), m.Name) }
			if slices.ContainsFunc(slices.Collect(maps.Keys(keylessCalls)), is) {
				expect(app, is("anybody") || is("user"), method, request)
				expect(root, !is("manager"), method, request)
			} else if keyedCalls()[m.Name] == nil {
				t.Errorf("%s has no rule in this test", method)
			}
			if !is("anybody") {
				p.fails(method, rpctypes.ErrGRPCUserEmpty, try(p.ctx, p.plain, method, request))
				p.fails(method, rpctypes.ErrGRPCInvalidAuthToken, try(metadata.AppendToOutgoingContext(p.ctx, "token", "x"), p.plain, method, request))
			}
		}
	}
	expect(app, false, pb.Maintenance_Alarm_FullMethodName, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE})
	expect(app, true, pb.Auth_UserGet_FullMethodName, &pb.AuthUserGetRequest{Name: "app"})
	expect(app, true, pb.Auth_RoleGet_FullMethodName, &pb.AuthRoleGetRequest{Role: "apps"})
}

// watch opens a stream with a watcher of one key.
func (p *protected) watch(ctx context.Context, key string) pb.Watch_WatchClient {
	p.Helper()
	w, err := pb.NewWatchClient(p.plain).Watch(ctx)
	p.ok(w, err)
	p.ok(nil, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}))
	if a, err := w.Recv(); err != nil || a.Canceled {
		p.Fatalf("creating a watcher: %v, %v", a, err)
	}
	return w
}

func TestRevokedRoleEndsOpenWatches(t *testing.T) {
	p := serveProtected(t, nil)
	root := p.as("root")
	ofApp, ofRoot := p.watch(p.as("app"), "r/1"), p.watch(root, "r/1")
	p.auth.Users[0].Roles = nil
	p.publish()
	p.denied(ofApp.Recv())
	p.ok(pb.NewKVClient(p.plain).Put(root, &pb.PutRequest{Key: []byte("r/1")}))
	if a, err := ofRoot.Recv(); err != nil || len(a.Events) != 1 {
		t.Errorf("the watch of another user got %v, %v", a, err)
	}
}

// TestEndedSessionEndsOpenWatches checks for the code after which etcd's client authenticates again.
func TestEndedSessionEndsOpenWatches(t *testing.T) {
	p := serveProtected(t, nil)
	app := p.as("app")
	w := p.watch(app, "r/1")
	p.auth.Users[0].PasswordHash = hashOf(t, "secret")
	p.publish()
	if _, err := w.Recv(); grpcstatus.Code(err) != codes.Unavailable {
		t.Errorf("after a password change: %v", err)
	}
	p.fails("the old token", rpctypes.ErrGRPCInvalidAuthToken, try(app, p.plain, pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte("x/")}))

	p.auth.Enabled = false
	p.publish()
	w = p.watch(p.ctx, "r/1")
	p.auth.Enabled = true
	p.publish()
	if _, err := w.Recv(); grpcstatus.Code(err) != codes.Unavailable {
		t.Errorf("after auth enable: %v", err)
	}
}

func TestCertificatesUnderEtcdAuthentication(t *testing.T) {
	denied, noUser := rpctypes.ErrGRPCPermissionDenied, rpctypes.ErrGRPCUserEmpty
	for _, c := range []struct {
		anonymous, enabled bool
		name, token, key   string
		want               error
	}{
		{false, true, "own", "", "own/", nil},
		{false, true, "own", "", "x/", denied},
		{false, true, "own", "app", "x/", nil},
		{false, true, "own", "app", "own/", denied},
		{false, false, "own", "app", "x/", denied},
		{false, true, "admin", "", "y/", nil},
		{false, true, "app", "", "x/", nil},
		{false, false, "app", "", "x/", denied},
		{false, true, "stranger", "", "x/", noUser},
		{false, true, "stranger", "app", "x/", nil},
		{false, false, "", "", "x/", denied},
		{false, true, "", "root", "x/", denied},
		{true, false, "", "", "y/", nil},
		{true, true, "", "", "x/", noUser},
		{true, true, "", "app", "x/", nil},
		{true, true, "app", "", "x/", nil},
		{true, true, "own", "", "own/", denied},
		{true, true, "admin", "", "x/", denied},
	} {
		p := serveProtected(t, func(o *Options) { o.Anonymous = c.anonymous })
		ctx := p.ctx
		if c.token != "" {
			ctx = p.as(c.token)
		}
		p.auth.Enabled = c.enabled
		p.publish()
		if err := try(ctx, p.dial(c.name), pb.KV_Put_FullMethodName, &pb.PutRequest{Key: []byte(c.key)}); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestRootManagesOnlyIfConfigured(t *testing.T) {
	for manages, want := range map[bool]error{true: nil, false: rpctypes.ErrGRPCPermissionDenied} {
		p := serveProtected(t, func(o *Options) { o.Anonymous, o.RootManages = true, manages })
		p.fails("root", want, try(p.as("root"), p.plain, pb.Maintenance_Defragment_FullMethodName, &emptypb.Empty{}))
		p.auth.Enabled = false
		p.publish()
		p.fails("an anonymous TLS client", want, try(p.ctx, p.dial(""), pb.Maintenance_Defragment_FullMethodName, &emptypb.Empty{}))
	}
}

// ownReplica is a replica without a leader.
type ownReplica struct{ Store }

func (ownReplica) Leader(context.Context) (kv.NodeID, bool) { return 0, true }

// TestStoredPolicyServesOnlyStoredData starts a node that has missed auth enable.
func TestStoredPolicyServesOnlyStoredData(t *testing.T) {
	p := serveProtected(t, func(o *Options) {
		o.Guard, o.Replica = access.NewGuard(true), ownReplica{newModel()}
		o.StoredPolicy = &kv.Policy{Keyspaces: []kv.Keyspace{{ID: 9, Scheme: kv.SchemeRevisioned}}}
	})
	c := pb.NewKVClient(p.plain)
	p.ok(c.Range(p.ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true}))
	short, cancel := context.WithTimeout(p.ctx, 100*time.Millisecond)
	defer cancel()
	if a, err := c.Put(short, &pb.PutRequest{Key: []byte("k")}); err == nil {
		t.Errorf("a write was accepted: %v", a)
	}
	p.publish()
	_, err := c.Range(p.ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	p.fails("with the current policy", rpctypes.ErrGRPCUserEmpty, err)
}

// TestStoredPolicyServesOnlyStoredEvents starts a node without a leader that has missed auth enable.
func TestStoredPolicyServesOnlyStoredEvents(t *testing.T) {
	replica := newModel()
	write := func() {
		put := &kv.RevisionPut{Key: newSpace(9).full([]byte("k"))}
		if _, err := replica.Ask(t.Context(), &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Put: put}}}}); err != nil {
			t.Fatal(err)
		}
	}
	write()
	p := serveProtected(t, func(o *Options) {
		o.Guard, o.Replica = access.NewGuard(true), ownReplica{replica}
		o.Store = storeFunc(func(context.Context, *kv.RevisionedRequest) (*kv.Response, *kv.Error) { return nil, errLeaderless })
		o.StoredPolicy = &kv.Policy{Keyspaces: []kv.Keyspace{{ID: 9, Scheme: kv.SchemeRevisioned}}}
	})
	w, err := pb.NewWatchClient(p.plain).Watch(p.ctx)
	p.ok(w, err)
	p.ok(nil, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 2}}}))
	p.ok(w.Recv())
	if a, err := w.Recv(); len(a.GetEvents()) != 1 {
		t.Fatalf("the stored event: %v, %v", a, err)
	}
	write()
	for p.server.newest.revision.Load() < 3 && sleep(p.ctx, time.Millisecond) {
	}
	sleep(p.ctx, 50*time.Millisecond) // lets a faulty server send the event
	p.publish()
	if a, err := w.Recv(); grpcstatus.Code(err) != codes.Unavailable || errors.Is(err, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("after a newer event: %v, %v", a, err)
	}
}
