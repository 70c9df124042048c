package tenants

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// secret is the value of all writes. It must appear in no audit log.
const secret = "confidential"

// world is a cluster with users, the keyspace shop, and etcd ports for the keyspace etcd.
type world struct {
	testing.TB
	cluster *cluster.Cluster
	admin   *client.Client
	etcd    []string
}

func newWorld(t testing.TB, nodes int, flags ...string) world {
	w := world{TB: t, cluster: cluster.New(t, nodes, flags...), etcd: cluster.FreeAddresses(t, nodes)}
	for i, n := range w.cluster.Nodes {
		n.Flags = []string{"--etcd-listen", w.etcd[i]}
	}
	w.cluster.Secure(t)
	w.cluster.Audit()
	w.cluster.Restart(t)
	w.admin = w.cluster.Client(t).In("shop")
	w.cli("keyspace", "create", "shop")
	w.eventually("the keyspace etcd", func() error { return errOf(w.admin.Admin().EtcdAuth(t.Context(), "etcd")) })
	return w
}

func (w world) in(t testing.TB) world {
	w.TB = t
	return w
}

func errOf[T any](_ T, err error) error { return err }

func (w world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w world) refused(err error, words string) {
	w.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		w.Fatalf("got %v, want an error with %q", err, words)
	}
}

func (w world) cli(args ...string) string {
	w.Helper()
	return w.cluster.MustCLI(w, args...)
}

func (w world) eventually(what string, f func() error) {
	w.Helper()
	w.cluster.Eventually(w, what, f)
}

func (w world) addUser(name string) {
	w.must(w.admin.Admin().AddUser(w.Context(), name))
	for _, k := range []string{"shop", "etcd", kv.KeyspaceLeases} {
		w.must(w.admin.Admin().Grant(w.Context(), name, client.Grant{Verb: client.VerbWrite, Keyspace: k}))
	}
}

func (w world) client(user string) *client.Client {
	return w.cluster.Client(w, client.WithCerts(w.cluster.Certs(user))).In("shop")
}

func (w world) tls(user string) *tls.Config {
	dir := w.cluster.Certs(user)
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	w.must(err)
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	w.must(err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config
}

func (w world) grpc(user, address string) *grpc.ClientConn {
	c, err := grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(), grpc.WithTransportCredentials(credentials.NewTLS(w.tls(user))))
	w.must(err)
	w.Cleanup(func() { _ = c.Close() })
	return c
}

// put writes a key through one API.
type put func(ctx context.Context, key string) error

var apis = []string{"go", "grpc", "http", "etcd"}

func keyspaceOf(api string) string {
	if api == "etcd" {
		return "etcd"
	}
	return "shop"
}

// connect returns a new client of an API at a node. The Go client finds the leader by itself.
func (w world) connect(api, user string, node int) put {
	address, value := w.cluster.Nodes[node].Address, []byte(secret)
	switch api {
	case "go":
		c := w.client(user)
		return func(ctx context.Context, key string) error { return errOf(c.Put(ctx, []byte(key), value)) }
	case "grpc":
		c := apipb.NewKeysClient(w.grpc(user, address))
		return func(ctx context.Context, key string) error {
			return errOf(c.Put(ctx, &apipb.PutRequest{Keyspace: new("shop"), Key: []byte(key), Value: value}))
		}
	case "etcd":
		c := pb.NewKVClient(w.grpc(user, w.etcd[node]))
		return func(ctx context.Context, key string) error {
			return errOf(c.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: value}))
		}
	}
	transport := &http.Transport{TLSClientConfig: w.tls(user), MaxIdleConnsPerHost: 64}
	w.Cleanup(transport.CloseIdleConnections)
	return func(ctx context.Context, key string) error {
		q, _ := http.NewRequestWithContext(ctx, http.MethodPut, "https://"+address+"/v1/shop/keys/"+key, strings.NewReader(secret))
		a, err := transport.RoundTrip(q)
		if err != nil {
			return err
		}
		defer a.Body.Close()
		if body, _ := io.ReadAll(a.Body); a.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", a.Status, body)
		}
		return nil
	}
}

// usage adds up what all nodes report about a user in a keyspace.
func (w world) usage(user, keyspace string) kv.ClientUsage {
	told, err := w.admin.Admin().Clients(w.Context())
	w.must(err)
	for _, u := range kv.BusiestClients(told.Nodes...) {
		if u.User == user && u.Keyspace == keyspace {
			return u
		}
	}
	return kv.ClientUsage{}
}

func (w world) awaitRecord(containing string, match func(cluster.AuditRecord) bool) {
	w.Helper()
	w.eventually("a record with "+containing, func() error {
		if all := w.cluster.AuditRecords(w, containing); !slices.ContainsFunc(all, match) {
			return fmt.Errorf("there are only %+v", all)
		}
		return nil
	})
}

// flood offers puts at a rate until stop is called, which returns how many have succeeded. Each is given up
// after a second.
func flood(ctx context.Context, send put, perSecond int) (stop func() int64) {
	const tick = 10 * time.Millisecond
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	var done atomic.Int64
	group.Go(func() {
		for began, sent := time.Now(), 0; ctx.Err() == nil; time.Sleep(tick) {
			for ; float64(sent) < time.Since(began).Seconds()*float64(perSecond); sent++ {
				key := fmt.Sprint("flood/", sent%1000)
				group.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					if send(ctx, key) == nil {
						done.Add(1)
					}
				})
			}
		}
	})
	return func() int64 {
		cancel()
		group.Wait()
		return done.Load()
	}
}
