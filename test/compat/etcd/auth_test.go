package etcd

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/test/compat/etcd/store"
)

// three starts a new store with three members.
func three(t *testing.T, kind store.Kind) *store.Store {
	t.Helper()
	s, err := store.Start(t.Context(), store.Options{Kind: kind, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	return s
}

// login returns a client with the password "secret", or without a user if name is empty.
func login(t *testing.T, name string, endpoints ...string) *user {
	t.Helper()
	config := clientv3.Config{Endpoints: endpoints, DialTimeout: patience, Logger: zap.NewNop()}
	if name != "" {
		config.Username, config.Password = name, "secret"
	}
	c, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	return &user{Client: c, t: t, ctx: ctx}
}

// dial returns a connection without the retries of etcd's client.
func dial(t *testing.T, url string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// protect enables authentication with the users root and app. app may read and write "app/".
func protect(t *testing.T, endpoint string) {
	for _, step := range []string{
		"user add root:secret", "user grant-role root root", "user add app:secret", "role add apps",
		"role grant-permission apps readwrite app/ --prefix", "user grant-role app apps", "auth enable",
	} {
		runTool(t, store.Etcdctl, append([]string{"--endpoints", endpoint, "--command-timeout", "1m"}, strings.Fields(step)...)...)
	}
}

// cheapHash is a hash of the password "secret" with the lowest cost.
var cheapHash = base64.StdEncoding.EncodeToString([]byte("$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW"))

// randomAuthCall returns a random call. It formats the parts of the response that do not depend on
// the time or the cluster.
func randomAuthCall(rng *rand.Rand) (name string, call func(context.Context, *grpc.ClientConn) (any, error)) {
	pick := func(words string) string {
		all := strings.Split(words, ",")
		return all[rng.IntN(len(all))]
	}
	who, role, lease, previous := pick("root,a,a,b,b,"), pick("root,r,r,r,s,s,"), 1+rng.Int64N(3), rng.IntN(3) == 0
	// Each range has a start of its own: etcd duplicates a permission that shares it with another.
	from, to, _ := strings.Cut(pick("a:,b:d,c:e,d:,e:\x00,f:a,\x00:\x00,:"), ":")
	key, end, access := []byte(from), []byte(to), authpb.Permission_Type(rng.IntN(3))
	action := pick("enable,enable,disable,status,add,delete,passwd,grant,grant,grant,revoke,user,users,addrole,addrole,delrole,allow,allow,allow,allow,forbid,role,roles," +
		"get,get,get,put,put,put,put,del,compare,lease,lease,unlease,renew,ttl,leases,members")
	if slices.Contains([]string{"get", "put", "del", "compare"}, action) {
		from, to, _ = strings.Cut(pick("a:,b:,c:,d:,e:,z:,b:c,b:e,a:c,e:\x00,c:\x00"), ":")
		key, end = []byte(from), []byte(to)
	}
	name = fmt.Sprintf("%s user=%q role=%q keys=%q-%q access=%v lease=%d previous=%v", action, who, role, key, end, access, lease, previous)
	return name, func(ctx context.Context, conn *grpc.ClientConn) (any, error) {
		auth, keys, leases := pb.NewAuthClient(conn), pb.NewKVClient(conn), pb.NewLeaseClient(conn)
		done := func(_ any, err error) (any, error) { return nil, err }
		switch action {
		case "enable":
			return done(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
		case "disable":
			return done(auth.AuthDisable(ctx, &pb.AuthDisableRequest{}))
		case "status":
			a, err := auth.AuthStatus(ctx, &pb.AuthStatusRequest{})
			return fmt.Sprint(a.GetEnabled(), a.GetAuthRevision()), err
		case "add":
			if _, err := auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: who, HashedPassword: cheapHash}); err != nil {
				return nil, err
			}
			fallthrough
		case "passwd":
			return done(auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: who, HashedPassword: cheapHash}))
		case "delete":
			return done(auth.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: who}))
		case "grant":
			return done(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: who, Role: role}))
		case "revoke":
			return done(auth.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: who, Role: role}))
		case "user": // etcd lets a caller without a user ask for the empty name
			a, err := auth.UserGet(ctx, &pb.AuthUserGetRequest{Name: cmp.Or(who, "x")})
			return a.GetRoles(), err
		case "users":
			a, err := auth.UserList(ctx, &pb.AuthUserListRequest{})
			return a.GetUsers(), err
		case "addrole":
			return done(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: role}))
		case "delrole":
			return done(auth.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: role}))
		case "allow":
			return done(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: &authpb.Permission{PermType: access, Key: key, RangeEnd: end}}))
		case "forbid":
			return done(auth.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end}))
		case "role":
			a, err := auth.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: role})
			return a.GetPerm(), err
		case "roles":
			a, err := auth.RoleList(ctx, &pb.AuthRoleListRequest{})
			return a.GetRoles(), err
		case "get":
			a, err := keys.Range(ctx, &pb.RangeRequest{Key: key, RangeEnd: end})
			return a.GetKvs(), err
		case "put":
			a, err := keys.Put(ctx, &pb.PutRequest{Key: key, Lease: lease - 1, PrevKv: previous})
			return a.GetPrevKv(), err
		case "del":
			a, err := keys.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: previous})
			return a.GetPrevKvs(), err
		case "compare":
			a, err := keys.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, RangeEnd: end}}})
			return a.GetSucceeded(), err
		case "members":
			return done(pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{}))
		}
		return leaseCall(ctx, leases, action, lease, previous)
	}
}

func leaseCall(ctx context.Context, c pb.LeaseClient, action string, id int64, withKeys bool) (any, error) {
	switch action {
	case "lease":
		a, err := c.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 3600})
		return a.GetID(), err
	case "unlease":
		_, err := c.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
		return nil, err
	case "ttl":
		a, err := c.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: withKeys})
		return len(a.GetKeys()), err
	case "leases":
		a, err := c.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
		return len(a.GetLeases()), err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := c.LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	_ = s.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the status
	a, err := s.Recv()
	return a.GetTTL(), err
}

// sessions makes calls on one store, and authenticates as often as necessary.
type sessions struct {
	conns  []*grpc.ClientConn
	tokens map[string]string
}

func (s *sessions) call(ctx context.Context, i int, who string, call func(context.Context, *grpc.ClientConn) (any, error)) string {
	conn := s.conns[i%len(s.conns)]
	for {
		as := ctx
		if token := s.tokens[who]; token != "" {
			as = metadata.AppendToOutgoingContext(ctx, "token", token)
		}
		result, err := call(as, conn)
		if who == "" || !errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) && (!errors.Is(err, rpctypes.ErrGRPCUserEmpty) || s.tokens[who] != "") {
			if err != nil {
				return err.Error()
			}
			return fmt.Sprint(result)
		}
		a, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: who, Password: "secret"})
		if s.tokens[who] = a.GetToken(); err != nil {
			who = ""
		}
	}
}

// TestAuthMatchesEtcd makes the same random calls on etcd and, in turn, on each of three kvd nodes.
func TestAuthMatchesEtcd(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds and starts etcd")
	}
	etcd, _ := one(t, store.Etcd)
	var both [2]sessions
	for i, s := range []*store.Store{etcd, three(t, store.KVD)} {
		protect(t, s.Endpoints()[0])
		both[i].tokens = map[string]string{}
		for _, endpoint := range s.Endpoints() {
			both[i].conns = append(both[i].conns, dial(t, endpoint))
		}
	}
	rng := rand.New(rand.NewPCG(1, 2))
	outcomes := map[string]int{}
	defer func() { t.Log(outcomes) }()
	for i := range 5000 {
		who := []string{"root", "root", "a", "a", "b", ""}[rng.IntN(6)]
		name, call := randomAuthCall(rng)
		if want, got := both[0].call(t.Context(), i, who, call), both[1].call(t.Context(), i, who, call); got != want {
			t.Fatalf("call %d by %q: %s\netcd: %s\nkvd:  %s", i, who, name, want, got)
		} else if _, text, failed := strings.Cut(got, "etcdserver: "); failed {
			outcomes[text]++
		}
	}
}

// TestAuthSurvivesRestarts checks a token and a watch while the leader and then all nodes restart.
func TestAuthSurvivesRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("it restarts a cluster")
	}
	s := three(t, store.KVD)
	app := login(t, "app", s.Endpoints()...)
	changes := app.Watch(app.ctx, "app/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-changes
	protect(t, s.Endpoints()[0])
	session, err := app.Authenticate(app.ctx, "app", "secret")
	app.check(err)
	withToken := metadata.AppendToOutgoingContext(app.ctx, "token", session.Token)
	read := func(ctx context.Context, m *store.Member, serializable bool) error {
		_, err := pb.NewKVClient(dial(t, m.URL())).Range(ctx, &pb.RangeRequest{Key: []byte("app/1"), Serializable: serializable}, grpc.WaitForReady(true))
		return err
	}
	written := func(key string) {
		t.Helper()
		for {
			if _, err := app.Put(app.ctx, key, "v"); err == nil || app.ctx.Err() != nil {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		for a := range changes {
			if app.check(a.Err()); slices.ContainsFunc(a.Events, func(e *clientv3.Event) bool { return string(e.Kv.Key) == key }) {
				return
			}
		}
		t.Fatalf("the watch ended before %s", key)
	}
	written("app/1")
	leader, err := s.Leader(withToken)
	app.check(err)
	leader.Kill()
	written("app/2")
	for _, m := range s.Members {
		m.Kill()
	}

	// Restart waits for a quorum, so the first node is tested while it is still starting.
	started := make(chan error, 1)
	go func() { started <- s.Members[0].Restart(app.ctx) }()
	app.fails(rpctypes.ErrGRPCUserEmpty, read(app.ctx, s.Members[0], true))
	app.check(read(withToken, s.Members[0], true))
	for _, m := range s.Members[1:] {
		app.check(m.Restart(app.ctx))
	}
	app.check(<-started)
	written("app/3")
	for _, m := range s.Members {
		app.check(read(withToken, m, false))
	}
	_, err = login(t, "root", s.Endpoints()...).UserChangePassword(app.ctx, "app", "secret")
	app.check(err)
	for _, m := range s.Members {
		app.fails(rpctypes.ErrGRPCInvalidAuthToken, read(withToken, m, false))
	}
	written("app/4")
}

// TestUsersMoveWithSnapshots moves a protected store from etcd to kvd, and back.
func TestUsersMoveWithSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds and starts etcd")
	}
	etcd, _ := one(t, store.Etcd)
	kvd, _ := one(t, store.KVD)
	protect(t, etcd.Endpoints()[0])
	app := login(t, "app", etcd.Endpoints()...)
	lease := app.grant(3600)
	app.put("app/k", "v", clientv3.WithLease(lease))
	save := func(s *store.Store) string {
		file := filepath.Join(t.TempDir(), "snapshot.db")
		runTool(t, store.Etcdctl, "--endpoints", s.Endpoints()[0], "--user", "root:secret", "snapshot", "save", file)
		return file
	}
	check := func(s *store.Store) {
		app, nobody := login(t, "app", s.Endpoints()...), login(t, "", s.Endpoints()...)
		_, err := app.KeepAliveOnce(app.ctx, lease)
		app.check(err)
		_, err = app.Get(app.ctx, "other")
		app.fails(rpctypes.ErrPermissionDenied, err)
		_, err = nobody.Get(app.ctx, "app/k")
		app.fails(rpctypes.ErrUserEmpty, err)
	}
	runTool(t, store.Kvcli, "--target", kvd.Members[0].Peer(), "import", "--etcd-snapshot", save(etcd), "--keyspace", "etcd")
	check(kvd)
	app.check(etcd.Restore(t.Context(), save(kvd)))
	check(etcd)
}
