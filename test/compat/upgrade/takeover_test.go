package upgrade

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestDirectoryTakenOverFromEtcdOpensWhole starts kvd etcd on a directory that a release took over
// and then wrote to. etcd's older files must not be imported again, and may be deleted.
func TestDirectoryTakenOverFromEtcdOpensWhole(t *testing.T) {
	eachReleaseFrom(t, third, openTakenOver)
}

func openTakenOver(t *testing.T, r release) {
	c, conn := newEtcdMember(t)
	must(t, unpack(r.file("takeover.tar.gz"), c.Nodes[0].Data))
	for range 2 {
		c.Restart(t)
		checkAnswers(t, c, signIn(t, c, conn), r.file("takeover.txt"))
		if _, err := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("k1")}); !errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
			t.Errorf("a read without a user: %v", err)
		}
		reachesVersion(t, c, kv.VersionNewest)
		c.KillAll(t)
		must(t, os.RemoveAll(c.Nodes[0].File("member")))
	}
}

// TestWriteTakeover has a release take over a directory of the etcd that is in PATH. The directories
// for 608f577, 8b734c3 and 31db806 are from etcd 3.4.16, and that for b37721a is from etcd 3.4.23.
func TestWriteTakeover(t *testing.T) {
	r := releaseToWrite(t, third)
	c, conn := newEtcdMember(t)
	n, peer := c.Nodes[0], "http://"+c.Target()
	etcd, err := child.Start(exec.Command("etcd", append([]string{
		"--name", "node0", "--data-dir", n.Data, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "node0=" + peer,
	}, n.Flags...)...), child.Options{})
	must(t, err)
	defer etcd.Kill()
	questions := writeHistory(t, conn)
	addRoot(t, conn)
	_, err = pb.NewAuthClient(conn).AuthEnable(t.Context(), &pb.AuthEnableRequest{})
	must(t, err)
	child.Stop(cluster.Patience, etcd)
	logs, err := filepath.Glob(n.File("member", "wal", "*.wal"))
	must(t, err, os.Truncate(logs[0], 64<<10)) // the rest of its 64 MB is preallocated

	c.Binaries = cluster.BuildReleased(t, r.commit)
	c.Restart(t)
	root := signIn(t, c, conn)
	putRevisioned(t, root, &pb.PutRequest{Key: []byte("k1"), Value: []byte("after the move")})
	saveAnswers(t, c, root, r.file("takeover.txt"), append(questions, "etcd-state")...)
	c.KillAll(t)
	must(t, pack(n.Data, r.file("takeover.tar.gz")))
}

func newEtcdMember(t *testing.T) (*cluster.Cluster, *grpc.ClientConn) {
	c := cluster.New(t, 1)
	c.Nodes[0].AsEtcd = true
	return c, openEtcdPorts(t, c)[0]
}

// signedIn is a connection whose unary calls carry a token.
type signedIn struct {
	*grpc.ClientConn
	token string
}

func (s signedIn) Invoke(ctx context.Context, method string, request, response any, opts ...grpc.CallOption) error {
	return s.ClientConn.Invoke(metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, s.token), method, request, response, opts...)
}

// signIn authenticates as etcd's user root.
func signIn(t *testing.T, c *cluster.Cluster, conn *grpc.ClientConn) (root signedIn) {
	c.Eventually(t, "authenticate", func() error {
		a, err := pb.NewAuthClient(conn).Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "root", Password: rootPassword})
		root = signedIn{conn, a.GetToken()}
		return err
	})
	return root
}
