package outage

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/transport/certs"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// startSecure starts three nodes with TLS. etcd's clients are a user, whom a node knows only once
// it has heard from the core.
func startSecure(t *testing.T) *store {
	s := newStore(t, 3)
	s.Secure(t)
	s.Restart(t)
	s.WaitHealthy(t)
	s.Eventually(t, "find the keyspace", func() error {
		if list := s.MustCLI(t, "keyspace", "list"); !strings.Contains(list, "etcd") {
			return fmt.Errorf("the keyspaces are %s", list)
		}
		return nil
	})
	s.MustCLI(t, "user", "add", "app")
	s.MustCLI(t, "user", "grant", "app", "write", "etcd")
	dir := s.Certs("app")
	own, err := tls.LoadX509KeyPair(filepath.Join(dir, certs.CertFile), filepath.Join(dir, certs.KeyFile))
	s.ok(nil, err)
	ca, err := os.ReadFile(filepath.Join(dir, certs.CAFile))
	s.ok(nil, err)
	s.tls = &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: x509.NewCertPool(), ServerName: certs.NodeName}
	s.tls.RootCAs.AppendCertsFromPEM(ca)
	return s
}

// load runs a step in a loop on several goroutines, and fails the test at any error. stop returns
// the number of steps.
func (s *store) load(name string, step func(ctx context.Context, key string) error) (stop func() int64) {
	var stopped atomic.Bool
	var steps atomic.Int64
	var workers sync.WaitGroup
	for i := range 4 {
		workers.Go(func() {
			for ; !stopped.Load(); time.Sleep(time.Millisecond) {
				if err := step(s.ctx, fmt.Sprint(name, "/", i)); err != nil {
					s.t.Errorf("%s: %v", name, err)
					return
				}
				steps.Add(1)
			}
		})
	}
	stop = func() int64 {
		stopped.Store(true)
		workers.Wait()
		return steps.Load()
	}
	s.t.Cleanup(func() { stop() })
	return stop
}

// through is a step of load: a put and a get.
func through(c *clientv3.Client) func(context.Context, string) error {
	return func(ctx context.Context, key string) error {
		if _, err := c.Put(clientv3.WithRequireLeader(ctx), key, "x"); err != nil {
			return err
		}
		_, err := c.Get(ctx, key)
		return err
	}
}

func throughNative(c *client.Client) func(context.Context, string) error {
	return func(ctx context.Context, key string) error {
		if _, err := c.Put(ctx, []byte(key), []byte("x")); err != nil {
			return err
		}
		_, err := c.Get(ctx, []byte(key))
		return err
	}
}

// spreadLeaders gives each of three nodes one leadership. The balancer of a new cluster could otherwise move one
// before the nodes have reported their slow disks, which leaves the partition without a leader for two syncs.
func (s *store) spreadLeaders(t *testing.T) {
	status, err := s.Status(t)
	s.ok(nil, err)
	partition := 2 // the first after the core
	for _, n := range s.Nodes {
		if n.ID != status.CoreLeader {
			s.MoveLeader(t, fmt.Sprint(partition), n)
			partition++
		}
	}
}

// TestSlowLeaderIsNotMissing: with syncs of 2 s on all nodes, writes that require a leader succeed,
// and a node that stops meanwhile finishes those in flight.
func TestSlowLeaderIsNotMissing(t *testing.T) {
	cluster.NeedStrace(t)
	t.Parallel()
	s := startStore(t, 3)
	s.spreadLeaders(t)
	_, followers := s.roles()
	c := s.dial(followers...)
	watch := c.Watch(clientv3.WithRequireLeader(s.ctx), "slow/", clientv3.WithPrefix(), clientv3.WithRev(1))
	stopEtcd, stopNative := s.load("slow", through(c)), s.load("kvd's client", throughNative(s.Client(t)))
	for _, n := range s.Nodes {
		n.DelaySyncs(t, 2*time.Second)
	}
	for last, slow := time.Now(), 0; slow < 4; last = time.Now() {
		if r := <-watch; len(r.Events) == 0 {
			t.Fatalf("the watch ended with %v", r.Err())
		}
		if time.Since(last) > time.Second {
			slow++
		}
	}
	followers[0].Terminate(t)
	if stopEtcd() == 0 || stopNative() == 0 {
		t.Error("nothing was written")
	}
}

func TestRollingRestartFailsNoCall(t *testing.T) {
	t.Parallel()
	s := startSecure(t)
	c, native := s.dial(s.Nodes...), s.Client(t)
	session, err := concurrency.NewSession(c, concurrency.WithTTL(20))
	s.ok(nil, err)
	watch := c.Watch(clientv3.WithRequireLeader(s.ctx), "", clientv3.WithPrefix(), clientv3.WithRev(2))
	stopAll, stopOne := s.load("all endpoints", through(c)), s.load("one endpoint", through(s.dial(s.Nodes[0])))
	stopNative := s.load("kvd's client", throughNative(native))
	for i := range 2 * len(s.Nodes) {
		n := s.Nodes[i%len(s.Nodes)]
		if i >= len(s.Nodes) {
			n, _ = s.roles()
		}
		s.stop(n)
		n.Restart(t)
		s.Eventually(t, "the node is ready", func() error { return n.Serving(s.ctx) })
	}
	puts := stopAll() + stopOne()
	if steps := stopNative(); steps == 0 || puts == 0 || t.Failed() {
		t.Fatalf("%d puts through etcd's client, %d through kvd's", puts, steps)
	}
	if r, err := c.Get(s.ctx, "none"); err != nil || r.Header.Revision != 1+puts {
		t.Fatalf("after %d puts: %v, %v", puts, r, err)
	}
	for next := int64(2); next <= 1+puts; {
		r := <-watch
		if len(r.Events) == 0 || r.Events[0].Kv.ModRevision != next {
			t.Fatalf("the watch returned %v, %v in place of revision %d", r.Events, r.Err(), next)
		}
		next += int64(len(r.Events))
	}
	select {
	case <-session.Done():
		t.Error("the session has ended")
	default:
	}
}

// stop stops a node with SIGTERM, and fails if it had to cut calls off.
func (s *store) stop(n *cluster.Node) {
	s.t.Helper()
	if code := n.Stop(s.t); code != 0 || strings.Contains(n.Log(), "aborting the remaining calls") {
		s.t.Fatalf("node %d ended with %d:\n%s", n.Index, code, n.LogTail())
	}
}

// TestStopIsNotHeldUp: neither a watch nor a connection that stalls in its preface delays a stop.
func TestStopIsNotHeldUp(t *testing.T) {
	t.Parallel()
	s := startStore(t, 1)
	n := s.Nodes[0]
	for _, address := range []string{s.endpoints[0], n.Address} {
		for _, says := range []string{"", "PRI * HTTP/2.0"} {
			c, err := net.Dial("tcp", address)
			s.ok(c, err)
			defer c.Close()
			s.ok(c.Write([]byte(says)))
		}
	}
	c := s.dial(n)
	watch := c.Watch(s.ctx, "k", clientv3.WithCreatedNotify())
	<-watch
	s.stop(n)
	n.Restart(t)
	s.ok(c.Put(s.ctx, "k", "v"))
	if r := <-watch; len(r.Events) != 1 {
		t.Errorf("the watch returned %v, %v", r.Events, r.Err())
	}
}

// TestHandshakeOutlivesStall: time in which the node did not run is not held against a client.
func TestHandshakeOutlivesStall(t *testing.T) {
	t.Parallel()
	s := startSecure(t)
	_, followers := s.roles()
	n := followers[0]
	socket, err := net.Dial("tcp", s.endpoints[n.Index])
	s.ok(socket, err)
	defer socket.Close()
	s.ok(s.dial(n).Put(s.ctx, "k", "v")) // the node accepts in order, so it has the socket by now
	n.Pause(t)
	time.Sleep(7 * time.Second) // longer than a calm node waits for a handshake
	n.Continue(t)
	s.ok(nil, tls.Client(socket, s.tls).HandshakeContext(s.ctx))
}
