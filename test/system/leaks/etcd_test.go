package leaks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const rootPassword = "pass: word"

// etcdCluster is a cluster of kvd etcd with plain peer URLs, and with authentication.
type etcdCluster struct {
	*cluster.Cluster // has no nodes; its Entrance is the first member's peer address

	t        *testing.T
	password string // a file with root's password
}

func (c *etcdCluster) launch(m *cluster.Member) {
	cmd := exec.Command(c.Binaries.KVD, append([]string{"etcd"}, m.Args("--bcrypt-cost", "4", "--log-outputs", "stderr,"+m.Dir+".log")...)...)
	cmd.Env = append(cluster.Environment(), "KVD_RESERVE_BYTES=1MiB", "KVD_LOG_SEGMENT_BYTES=4MiB")
	m.Launch(c.t, cmd)
}

// as returns a context with the token of an etcd user.
func (c *etcdCluster) as(m *cluster.Member, user string) (ctx context.Context) {
	c.Eventually(c.t, "log in", func() error {
		a, err := pb.NewAuthClient(dial(c.t, m.ClientAddress(), "")).Authenticate(c.t.Context(), &pb.AuthenticateRequest{Name: user, Password: rootPassword})
		ctx = metadata.AppendToOutgoingContext(c.t.Context(), "token", a.GetToken())
		return err
	})
	return ctx
}

// write puts a marked key through a member, which forwards it unless it leads.
func (c *etcdCluster) write(m *cluster.Member) {
	ctx, keys := c.as(m, owner), pb.NewKVClient(dial(c.t, m.ClientAddress(), ""))
	for range 50 {
		c.Eventually(c.t, "put", func() error { return with(keys.Put(ctx, &pb.PutRequest{Key: []byte(mark), Value: []byte(mark)})) })
	}
}

func startProtected(t *testing.T, members []*cluster.Member) *etcdCluster {
	c := &etcdCluster{Cluster: cluster.New(t, 0), t: t, password: filepath.Join(t.TempDir(), "password")}
	c.Entrance = members[0].PeerAddress()
	ok(t, os.WriteFile(c.password, []byte("of another keyspace\n"+rootPassword+"\n"), 0o600))
	cluster.Configure(members...)
	for _, m := range members {
		c.launch(m)
	}
	ctx, auth := t.Context(), pb.NewAuthClient(dial(t, members[0].ClientAddress(), ""))
	members[0].AwaitLog(t, "ready to serve client requests")
	ok(t, with(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: owner})))
	permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(mark)}
	ok(t, with(auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: owner, Perm: permission})))
	for _, name := range []string{kv.EtcdRoot, owner} {
		ok(t, with(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: name, Password: rootPassword})))
		ok(t, with(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: name, Role: name})))
	}
	ok(t, with(auth.AuthEnable(ctx, &pb.AuthEnableRequest{})))
	return c
}

func (c *etcdCluster) requireDenied(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		if r := c.CLI(c.t, strings.Fields(line)...); r.Code != 7 || !strings.Contains(r.Stderr, "root") || marked(r.Stdout+r.Stderr) {
			c.t.Errorf("want a denial: %v", r)
		}
	}
}

func (c *etcdCluster) asRoot(line string) string {
	c.t.Helper()
	return c.MustCLI(c.t, append(strings.Fields(line), "--etcd-root-password-file", c.password)...)
}

func TestPeerPort(t *testing.T) {
	t.Parallel()
	all := cluster.NewMembers(t, 4)
	members, added, stranger := all[:2], all[2], all[3]
	c, dir := startProtected(t, members), t.TempDir()
	for _, m := range members {
		c.write(m)
	}
	for _, command := range []string{"events", "clients"} {
		// The core records an event only after its response.
		c.Eventually(t, "root sees the names of its users", func() error {
			if out := c.asRoot(command); !marked(out) {
				return fmt.Errorf("kvcli %s prints %s", command, out)
			}
			return nil
		})
	}
	for _, m := range members {
		calls(t, dial(t, m.PeerAddress(), "")).requireUnmarked(t)
		pages(t, plainHTTP, m.ClientURL).requireUnmarked(t)
		pages(t, plainHTTP, m.PeerURL).requireUnmarked(t)
	}
	commands(t, c.Cluster).requireUnmarked(t)

	wrong := filepath.Join(dir, "wrong")
	ok(t, os.WriteFile(wrong, []byte("guess"), 0o600))
	anonymous := c.Client(t).Admin()
	topology, err := anonymous.Topology(t.Context(), "etcd")
	ok(t, err)
	partition := topology.Partitions[0].Descriptor.Partition
	c.requireDenied(
		"backup "+dir+"/one --keyspace etcd", "backup "+dir+"/all", "backup "+dir+"/guessed --etcd-root-password-file "+wrong,
		"keyspace drop etcd --yes", "keyspace set etcd --quota 1MiB", "keyspace set etcd --auto-compact 1", "user add intruder", "drain 2",
		fmt.Sprint("move-leader ", partition),
	)
	if err := anonymous.SetEtcdAuth(t.Context(), "etcd", nil); !errors.Is(err, client.ErrDenied) {
		t.Errorf("disabling authentication: %v", err)
	}
	if _, err := anonymous.EtcdAuth(t.Context(), "etcd"); !errors.Is(err, client.ErrDenied) {
		t.Errorf("reading the users: %v", err)
	}
	c.MustCLI(t, "put", "k", "v")
	c.MustCLI(t, "backup", dir+"/default", "--keyspace", "default")
	c.asRoot("backup " + dir + "/copy")
	requirePrivate(t, dir+"/copy")

	// Only a member that root has added can join.
	join := func(m *cluster.Member) {
		m.Initial = []string{
			"--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster-state", "existing", "--initial-cluster", cluster.InitialCluster(members[0], members[1], m),
		}
		c.launch(m)
	}
	join(stranger)
	stranger.AwaitLog(t, "an unknown node cannot join")
	stranger.Kill()
	ctx := c.as(members[0], kv.EtcdRoot)
	c.Eventually(t, "add a member", func() error {
		return with(pb.NewClusterClient(dial(t, members[0].ClientAddress(), "")).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{added.PeerURL}}))
	})
	join(added)
	c.write(added)

	// After a restart of all members, each must prove itself again before it gets the users.
	for _, m := range all[:3] {
		m.Kill()
		requirePrivate(t, m.Dir)
		requirePrivate(t, m.Dir+".log")
	}
	for _, m := range all[:3] {
		c.launch(m)
	}
	for _, m := range all[:3] {
		c.write(m)
	}
	c.asRoot("keyspace drop etcd --yes")
	c.as(members[0], owner) // the port has created the keyspace again
	calls(t, dial(t, c.Entrance, "")).requireUnmarked(t)

	// A restore protects the keyspace before it writes to it, and needs no password for that.
	other := cluster.Start(t, 1)
	other.MustCLI(t, "restore", dir+"/copy", "--keyspace", "etcd")
	(&etcdCluster{Cluster: other, t: t}).requireDenied("backup " + dir + "/again --keyspace etcd")
}

// TestJoinWithPassword grows a cluster of kvd start, whose etcd ports refuse member add.
func TestJoinWithPassword(t *testing.T) {
	t.Parallel()
	password, ports := filepath.Join(t.TempDir(), "password"), cluster.FreeAddresses(t, 2)
	ok(t, os.WriteFile(password, []byte(rootPassword), 0o600))
	c := cluster.New(t, 2)
	c.Nodes[0].WithoutJoin = true
	for i, n := range c.Nodes {
		n.Flags = []string{"--etcd-listen", ports[i], "--etcd-root-password-file", password}
		n.Restart(t)
		c.Eventually(t, "log in", func() error {
			return with(pb.NewAuthClient(dial(t, ports[i], "")).Authenticate(t.Context(), &pb.AuthenticateRequest{Name: kv.EtcdRoot, Password: rootPassword}))
		})
	}
	if a, b := c.Nodes[0].ID, c.Nodes[1].ID; a != 1 || b != 2 {
		t.Errorf("the nodes have the IDs %d and %d", a, b)
	}
}

// TestDropOfTheLastProtectedKeyspace drops a keyspace that no etcd port creates again.
func TestDropOfTheLastProtectedKeyspace(t *testing.T) {
	t.Parallel()
	c := &etcdCluster{Cluster: cluster.New(t, 1), t: t, password: filepath.Join(t.TempDir(), "password")}
	ok(t, os.WriteFile(c.password, []byte(rootPassword), 0o600))
	n, port := c.Nodes[0], cluster.FreeAddresses(t, 1)[0]
	n.Flags = []string{"--etcd-listen", port, "--etcd-root-password-file", c.password}
	n.Restart(t)
	auth := pb.NewAuthClient(dial(t, port, ""))
	c.Eventually(t, "add a role", func() error {
		a, err := auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: kv.EtcdRoot, Password: rootPassword})
		if err != nil {
			return err
		}
		ctx := metadata.AppendToOutgoingContext(t.Context(), "token", a.GetToken())
		return with(auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: owner}))
	})
	c.Eventually(t, "root sees the event", func() error {
		return sources{"events": c.asRoot("events")}.hasMarks("events")
	})

	c.KillAll(t)
	n.Flags = nil
	n.Restart(t)
	c.WaitHealthy(t)
	c.asRoot("keyspace drop etcd --yes")
	c.Eventually(t, "nothing is locked", func() error {
		if r := c.CLI(t, "user", "add", "anybody"); r.Code != 0 {
			return errors.New(r.String())
		}
		return nil
	})
	c.MustCLI(t, "keyspace", "create", "etcd") // a range keyspace inherits no users
	commands(t, c.Cluster).requireUnmarked(t)
	calls(t, dial(t, n.Address, "")).requireUnmarked(t)
}
