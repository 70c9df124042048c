package users

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// etcdUser calls the etcd port of one node as one user.
type etcdUser struct {
	pb.KVClient
	pb.LeaseClient
	s *scene
}

func (s *scene) etcdUser(address, name string) etcdUser {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(),
		grpc.WithTransportCredentials(s.dialer(name).Credentials(address, func(*certs.Mismatch) {})))
	s.ok(err)
	s.Cleanup(func() { _ = conn.Close() })
	return etcdUser{pb.NewKVClient(conn), pb.NewLeaseClient(conn), s}
}

func (u etcdUser) grant() int64 {
	l, err := u.LeaseGrant(u.s.ctx, &pb.LeaseGrantRequest{TTL: 3600})
	u.s.ok(err)
	return l.ID
}

func (u etcdUser) attach(key string, lease int64) error {
	return errOf(u.Put(u.s.ctx, &pb.PutRequest{Key: []byte(key), Lease: lease}))
}

func (u etcdUser) revoke(lease int64) error {
	return errOf(u.LeaseRevoke(u.s.ctx, &pb.LeaseRevokeRequest{ID: lease}))
}

// expect tries every use of a lease, and revokes it last.
func (u etcdUser) expect(want codes.Code, what string, lease int64) {
	stream, err := u.LeaseKeepAlive(u.s.ctx)
	u.s.ok(err)
	u.s.ok(stream.Send(&pb.LeaseKeepAliveRequest{ID: lease}))
	renewed, renewErr := stream.Recv()
	seen, lookErr := u.LeaseTimeToLive(u.s.ctx, &pb.LeaseTimeToLiveRequest{ID: lease})
	if want == codes.OK && (renewed.GetTTL() != 3600 || seen.GetGrantedTTL() != 3600) {
		u.s.Errorf("%s: renewed %v, seen %v", what, renewed, seen)
	}
	for i, err := range []error{renewErr, lookErr, u.attach("a/more", lease), u.revoke(lease)} {
		if status.Code(err) != want {
			u.s.Errorf("%s, use %d: %v; want %v", what, i, err, want)
		}
	}
}

// TestLeasesAndGrants goes through every node, so that two of three forward the user's scope.
func TestLeasesAndGrants(t *testing.T) {
	c := cluster.New(t, 3)
	c.Secure(t)
	ports := cluster.FreeAddresses(t, len(c.Nodes))
	for i, n := range c.Nodes {
		n.Flags = []string{"--etcd-listen", ports[i]}
	}
	c.Restart(t)
	s := &scene{T: t, ctx: t.Context(), cluster: c, admin: c.Client(t).In("etcd")}
	const mixed, firstImported = 100, 101
	page := &kv.Import{ID: 1, First: true, Newest: 2}
	for id, keys := range [][]string{{"a/mixed", "b/mixed"}, {"a/0"}, {"a/1"}, {"a/2"}} {
		l := kv.LeaseState{ID: kv.LeaseID(mixed + id), TTL: time.Hour}
		for _, k := range keys {
			l.Keys = append(l.Keys, kv.Key(k))
			page.Changes = append(page.Changes, kv.Change{KeyValue: kv.KeyValue{Key: kv.Key(k), Lease: l.ID, CreateRevision: 2, ModRevision: 2, Version: 1}})
		}
		page.Leases = append(page.Leases, l)
	}
	s.ok(s.admin.Admin().ImportHistory(s.ctx, page))
	s.user("app", writes("etcd", "a/"))

	for i, port := range ports {
		app, admin := s.etcdUser(port, "app"), s.etcdUser(port, kv.UserAdmin)
		app.expect(codes.OK, "an imported lease within the grant", int64(firstImported+i))
		app.expect(codes.PermissionDenied, "an imported lease with another key", mixed)
		others := admin.grant()
		s.ok(admin.attach("a/admin", others))
		app.expect(codes.PermissionDenied, "the admin's lease within the grant", others)

		own := app.grant()
		s.ok(admin.attach("b/config", own))
		if err := app.revoke(own); status.Code(err) != codes.PermissionDenied {
			t.Errorf("revoking its own lease with a key outside the grant: %v", err)
		}
		if a, err := admin.DeleteRange(s.ctx, &pb.DeleteRangeRequest{Key: []byte("b/config")}); err != nil || a.Deleted != 1 {
			t.Errorf("the key after the refusal: %v, %v", a, err)
		}
		app.expect(codes.OK, "its own lease", own)
	}

	members := writes(kv.KeyspaceLeases, "groups/g/")
	s.ok(errOf(s.admin.GrantLease(s.ctx, time.Hour))) // creates the keyspace
	member, err := s.user("worker", members, writes("etcd", "a/")).Group("g").Join(s.ctx, client.Member{Name: "one"}, time.Hour)
	s.ok(err)
	s.ok(s.admin.Admin().Revoke(s.ctx, "worker", members))
	s.denied(member.Leave(s.ctx), "every key")
}
