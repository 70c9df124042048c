package port

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/etcd/snapshot"
)

// dropAsRoot drops the keyspace etcd through a node's own port.
func dropAsRoot(ctx context.Context, t *testing.T, node, password string) {
	t.Helper()
	c, err := client.Open(ctx, node, client.WithEtcdRootPassword(password))
	noError(t, err)
	defer c.Close()
	noError(t, c.Admin().DropKeyspace(ctx, "etcd"))
}

func TestEtcdUsersOnARealNode(t *testing.T) {
	address, conn := startWithEtcdPort(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ok := func(_ any, err error) {
		t.Helper()
		noError(t, err)
	}
	auth := pb.NewAuthClient(conn)
	if _, err := auth.AuthEnable(ctx, &pb.AuthEnableRequest{}); !errors.Is(err, rpctypes.ErrGRPCRootUserNotExist) {
		t.Errorf("auth enable without root: %v", err)
	}
	ok(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "app"}))
	for _, key := range []string{"a", "c"} {
		ok(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "app", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(key)}}))
	}
	for _, name := range []string{"root", "app"} {
		ok(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: "secret"}))
		ok(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name}))
	}
	ok(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	as := func(name string) context.Context {
		a, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: "secret"})
		noError(t, err)
		return metadata.AppendToOutgoingContext(ctx, "token", a.Token)
	}
	root, app := as("root"), as("app")
	t.Run("a lease needs permissions for all its keys", func(t *testing.T) { testLeaseRule(t, conn, root, app) })

	c, err := client.Open(ctx, address, client.WithEtcdRootPassword("secret"))
	noError(t, err)
	defer c.Close()
	stored, err := c.Admin().EtcdAuth(ctx, "etcd")
	noError(t, err)
	file, err := snapshot.Open(saveSnapshot(root, t, conn))
	noError(t, err)
	defer file.Close()
	if saved, err := file.Auth(); err != nil || !saved.Enabled || !reflect.DeepEqual(saved, stored) {
		t.Errorf("the snapshot has %+v, %v; want %+v", saved, err, stored)
	}
	noError(t, c.Admin().SetEtcdAuth(ctx, "etcd", stored))
	if _, err := auth.UserList(root, &pb.AuthUserListRequest{}); !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
		t.Errorf("a token from before SetEtcdAuth: %v", err)
	}
	ok(auth.UserList(as("root"), &pb.AuthUserListRequest{}))
}

// testLeaseRule attaches keys to a lease of root. app may write "a" and "c", but not "b".
func testLeaseRule(t *testing.T, conn *grpc.ClientConn, root, app context.Context) {
	keys, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	errorOf := func(_ any, err error) error { return err }
	noError(t, errorOf(leases.LeaseGrant(root, &pb.LeaseGrantRequest{ID: 1, TTL: 3600})))
	use := func(want error) {
		t.Helper()
		renewals, err := leases.LeaseKeepAlive(app)
		noError(t, err)
		noError(t, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		for i, err := range []error{
			errorOf(renewals.Recv()),
			errorOf(keys.Put(app, &pb.PutRequest{Key: []byte("a"), Lease: 1})),
			errorOf(keys.Put(app, &pb.PutRequest{Key: []byte("c"), Lease: 1})),
			errorOf(leases.LeaseTimeToLive(app, &pb.LeaseTimeToLiveRequest{ID: 1, Keys: true})),
			errorOf(leases.LeaseLeases(app, &pb.LeaseLeasesRequest{})),
		} {
			if !errors.Is(err, want) {
				t.Errorf("call %d: got %v, want %v", i, err, want)
			}
		}
	}
	use(nil)
	noError(t, errorOf(keys.Put(root, &pb.PutRequest{Key: []byte("b"), Lease: 1})))
	use(rpctypes.ErrGRPCPermissionDenied)
	if _, err := leases.LeaseRevoke(app, &pb.LeaseRevokeRequest{ID: 1}); !errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		t.Errorf("revoking the lease: %v", err)
	}
	noError(t, errorOf(keys.Put(root, &pb.PutRequest{Key: []byte("b")})))
	noError(t, errorOf(leases.LeaseRevoke(app, &pb.LeaseRevokeRequest{ID: 1})))
}

func saveSnapshot(ctx context.Context, t *testing.T, conn *grpc.ClientConn) (path string) {
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	noError(t, err)
	var b []byte
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		noError(t, err)
		b = append(b, part.Blob...)
	}
	path = filepath.Join(t.TempDir(), "snapshot.db")
	noError(t, os.WriteFile(path, b, 0o600))
	return path
}
