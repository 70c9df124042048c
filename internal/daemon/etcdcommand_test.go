package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/etcd/flags"
	"github.com/kvd-db/kvd/internal/testkit/testpki"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// namedEtcd prepares a run of the program under the name etcd, with a small store.
func namedEtcd(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	c := kvd(t, args...)
	c.Args[0] = "/usr/bin/etcd"
	c.Env = slices.DeleteFunc(c.Env, func(e string) bool { return strings.HasPrefix(e, "ETCD_") })
	c.Env = append(c.Env, "KVD_MEMTABLE_BYTES=8MiB", "KVD_LOG_SEGMENT_BYTES=4MiB", "KVD_RESERVE_BYTES=1MiB")
	return c
}

// dialEtcd connects to a gRPC target, without TLS if config is nil.
func dialEtcd(t *testing.T, target string, config *tls.Config) *grpc.ClientConn {
	t.Helper()
	security := insecure.NewCredentials()
	if config != nil {
		security = credentials.NewTLS(config)
	}
	conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(security), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func putAt(t *testing.T, conn *grpc.ClientConn, key string) {
	t.Helper()
	until(t, "put at "+conn.Target(), func(ctx context.Context) error {
		_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key)})
		return err
	})
}

func countAt(t *testing.T, conn *grpc.ClientConn) (count int64) {
	t.Helper()
	until(t, "range at "+conn.Target(), func(ctx context.Context) error {
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
		count = r.GetCount()
		return err
	})
	return count
}

// trusting returns the TLS settings of a client. own may be nil.
func trusting(t *testing.T, ca, own *testpki.Pair) *tls.Config {
	t.Helper()
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	if text, _ := os.ReadFile(ca.Cert); !c.RootCAs.AppendCertsFromPEM(text) {
		t.Fatal("the CA cannot be read")
	}
	if own != nil {
		pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
		if err != nil {
			t.Fatal(err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c
}

// httpStatus returns the status of a request, or 0 if there is no response.
func httpStatus(method, url string) int {
	request, _ := http.NewRequest(method, url, nil) // the tests' URLs are valid
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	_, _ = io.Copy(io.Discard, response.Body)
	return response.StatusCode
}

// checkRejected checks that a port responds to a certificate with a TLS alert.
func checkRejected(t *testing.T, who, address string, config *tls.Config) {
	t.Helper()
	until(t, who+" is not rejected", func(ctx context.Context) error {
		c, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
		if err == nil { // in TLS 1.3, the alert follows the handshake
			defer c.Close()
			_, err = c.Read(make([]byte, 1))
		}
		if err != nil && strings.Contains(err.Error(), "remote error: tls:") {
			return nil
		}
		return fmt.Errorf("the connection ends with %v", err)
	})
}

// etcdMember is a member that runs this program.
type etcdMember struct {
	*cluster.Member
	flags []string         // further flags of every run
	conn  *grpc.ClientConn // without TLS; each run has a new one
}

// newEtcdMembers prepares the members of a new cluster. They derive their advertised peer URLs from
// --initial-cluster.
func newEtcdMembers(t *testing.T, n int, peerScheme string, flags ...string) (all []*etcdMember) {
	if testing.Short() {
		t.Skip("it starts nodes")
	}
	members := cluster.NewMembers(t, n)
	for _, m := range members {
		m.PeerURL = peerScheme + "://" + m.PeerAddress()
	}
	for _, m := range members {
		m.Initial = []string{"--initial-cluster", cluster.InitialCluster(members...)}
		all = append(all, &etcdMember{Member: m, flags: flags})
	}
	return all
}

// launch starts the member with additional environment variables, and does not wait.
func (m *etcdMember) launch(t *testing.T, environ ...string) {
	t.Helper()
	c := namedEtcd(t, m.Args(m.flags...)...)
	c.Env = append(c.Env, environ...)
	m.Launch(t, c)
	m.conn = dialEtcd(t, m.ClientAddress(), nil)
}

const etcdReady = "ready to serve client requests"

func startAll(t *testing.T, members []*etcdMember) {
	t.Helper()
	for _, m := range members {
		m.launch(t)
	}
	for _, m := range members {
		m.AwaitLog(t, etcdReady)
	}
}

func TestEtcdVersion(t *testing.T) {
	if out, err := namedEtcd(t, "-version").Output(); err != nil || !strings.HasPrefix(string(out), "etcd Version: 3.7.") {
		t.Errorf("%s, %v", out, err)
	}
	if code, _, said := outcome(t, "etcd", "--proxy=on"); code != exitUsage || !strings.Contains(said, "is refused") {
		t.Errorf("exit code %d: %s", code, said)
	}
}

func TestEtcdRefusesUnusedRootPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	e, err := flags.Parse([]string{"--data-dir", t.TempDir()}, nil)
	if err == nil {
		err = os.WriteFile(file, []byte("secret"), 0o600)
	}
	if err == nil {
		_, err = etcdConfig(e, []string{"KVD_ETCD_ROOT_PASSWORD_FILE=" + file})
	}
	if err == nil || !strings.Contains(err.Error(), "etcdctl auth enable") {
		t.Errorf("a password that protects no port: %v", err)
	}
	port := &etcdListener{}
	if err := setEtcdRootPassword(&config{listeners: listeners{port}}, file); err != nil || string(port.options.RootPassword) != "secret" {
		t.Errorf("a port has the password %q: %v", port.options.RootPassword, err)
	}
}

// TestEtcdSingleMember has the settings of a container: variables, and a peer URL that leads nowhere.
func TestEtcdSingleMember(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a node")
	}
	at, dir, socket, notify := cluster.FreeAddresses(t, 2), t.TempDir(), socketPath(t), socketPath(t)
	m, file := listenAsManager(t, notify), filepath.Join(dir, "etcd.log")
	launch := func(env ...string) *cluster.Daemon {
		c := namedEtcd(t, "-listen-client-urls", "unix://"+socket+",http://"+at[0], "-listen-peer-urls=http://127.0.0.1:0", "--initial-advertise-peer-urls=http://"+at[1])
		c.Env = slices.Concat(c.Env, env, []string{"ETCD_DATA_DIR=" + dir, "ETCD_SNAPSHOT_COUNT=5", "ETCD_LOG_OUTPUTS=stderr," + file, "NOTIFY_SOCKET=" + notify})
		s := cluster.StartDaemon(t, c)
		s.AwaitLog(t, etcdReady)
		return s
	}
	s := launch("ETCD_MAX_TXN_OPS=1", "ETCD_ENABLE_GRPC_GATEWAY=false")
	m.await(t, "READY=1")
	conn := dialEtcd(t, "unix://"+socket, nil)
	putAt(t, conn, "a")
	get := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a")}}}
	if _, err := pb.NewKVClient(conn).Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{get, get}}); err == nil || !strings.Contains(err.Error(), "too many operations") {
		t.Errorf("a transaction over the limit: %v", err)
	}
	if code := httpStatus("POST", "http://"+at[0]+"/v3/maintenance/status"); code != http.StatusNotFound {
		t.Errorf("the disabled gateway responds with %d", code)
	}
	if text, _ := os.ReadFile(file); strings.Count(string(text), "--snapshot-count") != 1 {
		t.Errorf("the log file does not name the ignored setting once: %s", text)
	}
	s.Kill() // leaves the socket's file behind
	if code, _, said := outcome(t, "etcd", "--data-dir", filepath.Join(dir, etcdStoreDir), "--listen-client-urls=http://127.0.0.1:0", "--listen-peer-urls=http://127.0.0.1:0"); code != exitDenied {
		t.Errorf("with the store as its data directory, the exit code is %d: %s", code, said)
	}
	launch()
	if n := countAt(t, dialEtcd(t, "unix://"+socket, nil)); n != 1 {
		t.Errorf("there are %d keys after the restart", n)
	}
}

func TestEtcdClusterSizes(t *testing.T) {
	for _, n := range []int{2, 5} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			members := newEtcdMembers(t, n, "https", "--peer-auto-tls", "--strict-reconfig-check=false")
			startAll(t, members)
			for _, m := range members {
				putAt(t, m.conn, m.Name)
				m.AwaitLog(t, `"status":"SERVING"`)
				m.AwaitLog(t, "established TCP streaming connection with remote peer")
			}
			if n == 2 {
				members[1].checkRemoval(t, members[0].conn)
			} else {
				members = killTwoVoters(t, members)
			}
			if putAt(t, members[0].conn, "last"); countAt(t, members[0].conn) != int64(n+1) {
				t.Error("a key is missing")
			}
		})
	}
}

func (m *etcdMember) id(t *testing.T) (id uint64) {
	until(t, "the status", func(ctx context.Context) error {
		s, err := pb.NewMaintenanceClient(m.conn).Status(ctx, &pb.StatusRequest{})
		id = s.GetHeader().GetMemberId()
		return err
	})
	return id
}

// checkRemoval removes the member through another one. It must exit, and do so again after a restart.
func (m *etcdMember) checkRemoval(t *testing.T, through *grpc.ClientConn) {
	id := m.id(t)
	until(t, "the removal", func(ctx context.Context) error {
		_, err := pb.NewClusterClient(through).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id})
		if errors.Is(err, rpctypes.ErrGRPCMemberNotFound) { // an attempt that timed out has had its effect
			return nil
		}
		return err
	})
	awaitExit := func() {
		code, err := m.Wait(2 * time.Minute)
		if code != 0 || err != nil || !strings.Contains(m.Log(), "the member has been permanently removed from the cluster") {
			t.Fatalf("%s exits with code %d, %v", m.Name, code, err)
		}
	}
	awaitExit()
	m.launch(t)
	awaitExit()
}

// killTwoVoters makes the first two members lead in turn, which shows that both vote, and kills
// them. It returns the others.
func killTwoVoters(t *testing.T, members []*etcdMember) []*etcdMember {
	for _, to := range members[:2] {
		request := &pb.MoveLeaderRequest{TargetID: to.id(t)}
		until(t, "moving the leader", func(ctx context.Context) (failed error) {
			for _, m := range members {
				_, err := pb.NewMaintenanceClient(m.conn).MoveLeader(ctx, request)
				if failed = errors.Join(failed, err); err == nil {
					return nil
				}
			}
			return failed
		})
	}
	members[0].Kill()
	members[1].Kill()
	return members[2:]
}

// TestEtcdWithCertificates has the settings of kubeadm, but separate CAs for clients and peers.
func TestEtcdWithCertificates(t *testing.T) {
	members := newEtcdMembers(t, 3, "https")
	clientCA, peerCA := testpki.NewCA(t), testpki.NewCA(t)
	server, peer, user := clientCA.Issue("server", "127.0.0.1"), peerCA.Issue("peer", "127.0.0.1"), trusting(t, clientCA, clientCA.Issue("user"))
	at := cluster.FreeAddresses(t, 9)
	secondPeers, metrics, events := at[:3], at[3:6], at[6:]
	var clients, peers []string
	for i, m := range members {
		clients, peers = append(clients, m.ClientAddress()), append(peers, m.PeerAddress())
		m.ClientURL = "https://" + clients[i]
		m.flags = []string{
			"--advertise-client-urls=" + m.ClientURL + ",https://proxy.example:2379",
			"--listen-metrics-urls=http://" + metrics[i], "--listen-keyspace-urls=events=https://" + events[i],
			"--listen-peer-urls=" + m.PeerURL + ",https://" + secondPeers[i],
			"--cert-file=" + server.Cert, "--key-file=" + server.Key, "--trusted-ca-file=" + clientCA.Cert, "--client-cert-auth=true",
			"--peer-cert-file=" + peer.Cert, "--peer-key-file=" + peer.Key, "--peer-trusted-ca-file=" + peerCA.Cert, "--peer-cert-allowed-cn=peer",
			"--auto-compaction-retention=3", "--quota-backend-bytes=1073741824",
		}
	}
	startAll(t, members)
	conn := dialEtcd(t, clients[0], user)
	putAt(t, conn, "a")
	if main, other := countAt(t, dialEtcd(t, clients[2], user)), countAt(t, dialEtcd(t, events[1], user)); main != 1 || other != 0 {
		t.Errorf("the keyspaces have %d and %d keys", main, other)
	}
	t.Run("members", func(t *testing.T) {
		until(t, "the member list", func(ctx context.Context) error {
			r, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
			for i := range clients {
				if !slices.ContainsFunc(r.GetMembers(), func(m *pb.Member) bool {
					return m.Name == fmt.Sprint("m", i) && len(m.ClientURLs) == 2 && slices.Equal(m.PeerURLs, []string{"https://" + peers[i]})
				}) {
					return fmt.Errorf("%v, %v", r, err)
				}
			}
			return nil
		})
	})
	t.Run("strangers", func(t *testing.T) {
		checkRejected(t, "a client without a certificate", clients[0], trusting(t, clientCA, nil))
		checkRejected(t, "a peer at the client port", clients[0], trusting(t, clientCA, peer))
		checkRejected(t, "a client at the peer port", peers[0], trusting(t, peerCA, server))
		checkRejected(t, "a peer of another name", peers[0], trusting(t, peerCA, peerCA.Issue("other")))
		if code := httpStatus("GET", "http://"+clients[0]+"/version"); code == http.StatusOK {
			t.Errorf("a client without TLS gets the status %d", code)
		}
	})
	t.Run("metrics", func(t *testing.T) {
		if code := httpStatus("POST", "http://"+metrics[0]+"/v3/maintenance/status"); code != http.StatusNotFound {
			t.Errorf("the gateway responds with %d", code)
		}
		until(t, "readiness", func(context.Context) error {
			if code := httpStatus("GET", "http://"+metrics[0]+"/readyz"); code != http.StatusOK {
				return fmt.Errorf("status %d", code)
			}
			return nil
		})
	})
	t.Run("kvd's client", func(t *testing.T) { checkUpkeep(t, secondPeers[0], peerCA, peer) })
	t.Run("renewal", func(t *testing.T) {
		server.Replace(clientCA.Issue("server", "127.0.0.1", "renewed.example"))
		renewed := user.Clone()
		renewed.ServerName = "renewed.example"
		until(t, "the new certificate", func(ctx context.Context) error {
			c, err := (&tls.Dialer{Config: renewed}).DialContext(ctx, "tcp", clients[1])
			if err == nil {
				_ = c.Close()
			}
			return err
		})
	})
}

// checkUpkeep reaches the cluster as kvcli does, and finds the quota and the compaction of the flags.
func checkUpkeep(t *testing.T, address string, ca, own *testpki.Pair) {
	dir := t.TempDir()
	for name, target := range map[string]string{certs.PeerCAFile: ca.Cert, certs.CertFile: own.Cert, certs.KeyFile: own.Key} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.Open(t.Context(), address, client.WithCerts(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	until(t, "the settings of both keyspaces", func(ctx context.Context) error {
		quotas, _ := c.Admin().Quotas(ctx)
		compactions, err := c.Admin().AutoCompactions(ctx)
		if len(quotas) != 2 || quotas[0].BytesMax != 1<<30 || len(compactions) != 2 || compactions[0].Keep != (kv.AutoCompaction{Age: 3 * time.Hour}) {
			return fmt.Errorf("%v, %v, %v", quotas, compactions, err)
		}
		return nil
	})
}
