package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/kvd-db/kvd/internal/access"
	"github.com/kvd-db/kvd/internal/etcd/api/recipespb"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
)

// userListener accepts connections as if they had shown the certificate of a user.
type userListener struct {
	net.Listener
	user string
}

func (l userListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return userConn{c, l.user}, err
}

type userConn struct {
	net.Conn
	user string
}

func (c userConn) ConnectionState() tls.ConnectionState {
	return tls.ConnectionState{HandshakeComplete: true, VerifiedChains: [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: c.user}}}}}
}

// guarded is a server with the users "app" and admin.
type guarded struct {
	*testing.T
	ctx        context.Context
	model      *model
	server     *Server
	app, admin *grpc.ClientConn
}

// serveGuarded lets "app" write some prefixes, and read "r/".
func serveGuarded(t *testing.T, prefixes ...string) *guarded {
	return serveGuardedWith(t, Options{}, prefixes...)
}

func serveGuardedWith(t *testing.T, o Options, prefixes ...string) *guarded {
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second) // less than a lock waits for one answer
	t.Cleanup(cancel)
	g := &guarded{T: t, ctx: ctx, model: newModel()}
	o.Store, o.Keyspace, o.Cluster, o.Member, o.Guard = g.model, 9, clusterID, memberID, access.NewGuard(false)
	g.server = New(o)
	t.Cleanup(g.server.Close)
	g.grant(prefixes...)
	g.app, g.admin = g.dial("app"), g.dial(kv.UserAdmin)
	return g
}

func (g *guarded) grant(prefixes ...string) {
	app := kv.User{Name: "app", Grants: []kv.Grant{{Verb: kv.VerbRead, Keyspace: 9, Prefix: []byte("r/")}}}
	for _, p := range prefixes {
		app.Grants = append(app.Grants, kv.Grant{Verb: kv.VerbWrite, Keyspace: 9, Prefix: []byte(p)})
	}
	g.server.options.Guard.SetPolicy(&kv.Policy{Users: []kv.User{app}, Keyspaces: []kv.Keyspace{{ID: 9, Name: "etcd", Scheme: kv.SchemeRevisioned}}})
}

func (g *guarded) dial(user string) *grpc.ClientConn {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	g.ok(l, err)
	g.server.Serve(userListener{l, user})
	c, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	g.ok(c, err)
	g.Cleanup(func() { _ = c.Close() })
	return c
}

func (g *guarded) ok(_ any, err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

func (g *guarded) denied(answer any, err error) {
	g.Helper()
	if !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		g.Errorf("%v, %v: want a denial", answer, err)
	}
}

// TestEveryMethodHasRule fails for a new method until it is in forUsers, or in the list here.
func TestEveryMethodHasRule(t *testing.T) {
	forAdmins := strings.Fields("Defragment Snapshot MoveLeader Downgrade MemberAdd MemberRemove MemberUpdate MemberPromote")
	g := serveGuarded(t, "")
	stranger := g.dial("nobody")
	for service, info := range g.server.grpc.GetServiceInfo() {
		for _, m := range info.Methods {
			name := "/" + service + "/" + m.Name
			if isHealthMethod(name) {
				continue
			}
			if _, err := call[emptypb.Empty](t, g.ctx, stranger, name, &emptypb.Empty{}); grpcstatus.Code(err) != codes.PermissionDenied {
				t.Errorf("%s for an unknown user: %v", name, err)
			}
			if slices.Contains(forAdmins, m.Name) || service == pb.Auth_ServiceDesc.ServiceName && !userMethods[name] {
				g.denied(call[emptypb.Empty](t, g.ctx, g.app, name, &emptypb.Empty{}))
			} else if !userMethods[name] {
				t.Errorf("%s has no rule", name)
			}
		}
	}
}

func TestGrantsOnKeys(t *testing.T) {
	g := serveGuarded(t, "a/")
	c, maintenance := pb.NewKVClient(g.app), pb.NewMaintenanceClient(g.app)
	put(t, c, "a/1", "v")
	g.ok(c.Range(g.ctx, &pb.RangeRequest{Key: []byte("r/"), RangeEnd: []byte("r0")}))
	g.ok(maintenance.Status(g.ctx, &pb.StatusRequest{}))
	if _, err := c.Range(g.ctx, &pb.RangeRequest{Key: []byte("health")}); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		t.Errorf("etcdctl's check of health gets %v", err)
	}
	inner := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("r/1")}}}}}
	for _, expect := range []func(any, error){g.denied, g.ok} {
		expect(c.Range(g.ctx, &pb.RangeRequest{Key: []byte("r/"), RangeEnd: []byte{0}}))
		expect(c.DeleteRange(g.ctx, &pb.DeleteRangeRequest{Key: []byte("r/1")}))
		expect(c.Txn(g.ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("x")}}}))
		expect(c.Txn(g.ctx, &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}}}))
		expect(c.Compact(g.ctx, &pb.CompactionRequest{Revision: 2}))
		expect(maintenance.HashKV(g.ctx, &pb.HashKVRequest{}))
		expect(call[recipespb.CampaignResponse](t, g.ctx, g.app, "/v3electionpb.Election/Campaign", &recipespb.CampaignRequest{Name: []byte("r")}))
		g.grant("") // as a kube-apiserver has it
	}
}

func TestLeasesOfOthers(t *testing.T) {
	g := serveGuarded(t, "a/")
	c := pb.NewLeaseClient(g.app)
	for owner, expect := range map[*grpc.ClientConn]func(any, error){g.app: g.ok, g.admin: g.denied} {
		l, err := pb.NewLeaseClient(owner).LeaseGrant(g.ctx, &pb.LeaseGrantRequest{TTL: 60})
		g.ok(l, err)
		expect(pb.NewKVClient(g.app).Put(g.ctx, &pb.PutRequest{Key: []byte("a/1"), Lease: l.ID}))
		expect(c.LeaseTimeToLive(g.ctx, &pb.LeaseTimeToLiveRequest{ID: l.ID, Keys: true}))
		renewals, err := c.LeaseKeepAlive(g.ctx)
		g.ok(renewals, err)
		g.ok(nil, renewals.Send(&pb.LeaseKeepAliveRequest{ID: l.ID}))
		expect(renewals.Recv())
		expect(c.LeaseRevoke(g.ctx, &pb.LeaseRevokeRequest{ID: l.ID}))
	}
	if a, err := c.LeaseLeases(g.ctx, &pb.LeaseLeasesRequest{}); err != nil || len(a.Leases) > 0 {
		t.Errorf("the list has %v, %v", a, err)
	}
}

func TestWatchEndsWithGrant(t *testing.T) {
	g := serveGuarded(t, "a/")
	w, err := pb.NewWatchClient(g.app).Watch(g.ctx)
	g.ok(w, err)
	for end, refused := range map[string]bool{"a0": false, "a1": true} {
		create := &pb.WatchCreateRequest{Key: []byte("a/"), RangeEnd: []byte(end)}
		g.ok(nil, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
		if a, err := w.Recv(); err != nil || a.Canceled != refused || strings.Contains(a.CancelReason, "permission denied") != refused {
			t.Fatalf("a watch up to %s: %v, %v", end, a, err)
		}
	}
	g.grant("a/", "b/")
	put(t, pb.NewKVClient(g.admin), "a/1", "v")
	if a, err := w.Recv(); err != nil || len(a.Events) != 1 {
		t.Fatalf("after a change that leaves the grant: %v, %v", a, err)
	}
	g.grant()
	g.denied(w.Recv())

	// An event that overtakes the end of its stream is not sent.
	late := &watchStream{server: g.server, user: &userCall{authority: g.server.authority, own: g.server.options.Guard.Caller(certs.Peer{Encrypted: true, Name: "app"}, "", "")}}
	g.denied(nil, late.sendSplit(&notice{events: []*event{{key: kv.MakeKey(9, []byte("a/2"))}}}))
}

func TestWaitForLockEndsWithGrant(t *testing.T) {
	g := serveGuarded(t, "l/")
	g.ok(lock(t, g.ctx, g.admin, 0))
	g.model.mu.Lock()
	before := len(g.model.asked)
	g.model.mu.Unlock()
	ended := make(chan error, 1)
	go func() {
		_, err := lock(t, g.ctx, g.app, 0)
		ended <- err
	}()
	g.model.waitFor(t, 2)
	for placed := false; !placed && g.ctx.Err() == nil; time.Sleep(time.Millisecond) { // until it has looked who is before it
		g.model.mu.Lock()
		placed = slices.ContainsFunc(g.model.asked[before:], func(q *kv.RevisionedRequest) bool { return q.Range != nil })
		g.model.mu.Unlock()
	}
	g.grant()
	g.denied(nil, <-ended)
	g.model.waitFor(t, 1)
}
