package forwarding

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

const anyPort = "127.0.0.1:0"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t testing.TB, secure bool, flags ...string) *cluster.Cluster {
	c := cluster.NewIsolated(t, 3, flags...)
	if secure {
		c.Secure(t)
	}
	c.Restart(t)
	c.WaitHealthy(t)
	return c
}

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*cluster.Patience)
	t.Cleanup(cancel)
	return ctx
}

func wantRelayed(t *testing.T, c *cluster.Cluster, nodes int) {
	t.Helper()
	c.Eventually(t, fmt.Sprint(nodes, " relayed nodes"), func() error {
		if r := c.CLI(t, "status"); r.Code != 0 || strings.Count(r.Stdout, "unreachable from here") != nodes || strings.Contains(r.Stdout, "relayed") != (nodes > 0) {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
}

// load adds 1 to the keys a and z in concurrent transactions, none of which may fail.
type load struct {
	commits atomic.Int64
	stop    func()
}

func startLoad(t *testing.T, db *client.Client) *load {
	ctx := patient(t)
	var stopped atomic.Bool
	var workers sync.WaitGroup
	l := &load{stop: func() { stopped.Store(true); workers.Wait() }}
	t.Cleanup(l.stop)
	for range 4 {
		workers.Go(func() {
			for !stopped.Load() {
				if _, err := db.Update(ctx, func(_ context.Context, tx *client.Tx) error {
					tx.Add([]byte("a"), 1)
					tx.Add([]byte("z"), 1)
					return nil
				}); err != nil {
					t.Error(err)
					return
				}
				l.commits.Add(1)
				time.Sleep(2 * time.Millisecond)
			}
		})
	}
	return l
}

func (l *load) awaitProgress(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	want := l.commits.Load() + 50
	c.Eventually(t, "more commits", func() error {
		if n := l.commits.Load(); n < want {
			return fmt.Errorf("%d of %d", n, want)
		}
		return nil
	})
}

// TestRelayingNodeDies kills each node behind a load balancer in turn. Every commit is applied once and
// watched once, and a lock stays held.
func TestRelayingNodeDies(t *testing.T) {
	t.Parallel()
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("tls=", secure), func(t *testing.T) {
			t.Parallel()
			c, ctx := start(t, secure, "--leaders", "spread"), patient(t)
			c.MustCLI(t, "--timeout", "1m", "split", "m")
			c.Entrance, _ = c.Forward(t, anyPort, c.Nodes...)
			db := c.Client(t)
			lock, err := db.Group("g").Lock(ctx, cluster.Patience)
			must(t, err)
			watching, watched := make(chan struct{}), make(chan error, 1)
			var events int64
			go func() {
				begun := sync.OnceFunc(func() { close(watching) })
				for e, err := range db.Watch(ctx, client.Range{}) {
					if begun(); err != nil || string(e.Pair.Key) == "end" {
						watched <- err
						return
					} else if e.Kind == client.Put {
						events++
					}
				}
			}()
			<-watching
			l := startLoad(t, db)
			for _, n := range c.Nodes {
				l.awaitProgress(t, c)
				n.Kill(t)
				l.awaitProgress(t, c)
				n.Restart(t)
			}
			l.stop()
			_, err = db.Put(ctx, []byte("end"), nil)
			must(t, err)
			must(t, <-watched)
			for _, key := range []string{"a", "z"} {
				if sum, _, err := db.Add(ctx, []byte(key), 0); err != nil || sum != l.commits.Load() || events != 2*sum {
					t.Errorf("after %d commits and %d events, %s is %d, %v", l.commits.Load(), events, key, sum, err)
				}
			}
			must(t, lock.Check(ctx))
			must(t, lock.Unlock(ctx))
		})
	}
}

// TestStrainedRelay sends many clients and large commits through a node whose disk is slow, while the
// leader moves and a keyspace is dropped and created again.
func TestStrainedRelay(t *testing.T) {
	t.Parallel()
	cluster.NeedStrace(t)
	c, ctx := start(t, true, "--leaders", "spread"), patient(t)
	c.Entrance, _ = c.Forward(t, anyPort, c.Nodes[0])
	var loads []*load
	for range 10 {
		loads = append(loads, startLoad(t, c.Client(t)))
	}
	heal := c.Nodes[0].DelaySyncs(t, 50*time.Millisecond)
	db := c.Client(t)
	for i, n := range c.Nodes[1:] {
		c.MustCLI(t, "--timeout", "1m", "keyspace", "create", "large")
		// This read moves the client on to the new keyspace. A commit to the dropped one is rightly
		// ambiguous if its rejection is late, which depends on the machine's load.
		for p, err := range db.In("large").Scan(ctx, client.Range{}) {
			t.Fatalf("the new keyspace has %q, %v", p.Key, err)
		}
		value := strings.Repeat(fmt.Sprint(i), 1<<20)
		_, err := db.In("large").Update(ctx, func(_ context.Context, tx *client.Tx) error {
			for k := range 6 {
				tx.Put(fmt.Append(nil, i, k), []byte(value))
			}
			return nil
		})
		must(t, err)
		c.MoveLeader(t, "2", n)
		found := 0
		for p, err := range db.In("large").Scan(ctx, client.Range{}) {
			if found++; err != nil || string(p.Value) != value {
				t.Fatalf("%q has a wrong value, %v", p.Key, err)
			}
		}
		if found != 6 {
			t.Fatalf("found %d of 6 keys", found)
		}
		c.MustCLI(t, "--timeout", "1m", "keyspace", "drop", "large", "--yes")
	}
	heal()
	var commits int64
	for _, l := range loads {
		l.awaitProgress(t, c)
		l.stop()
		commits += l.commits.Load()
	}
	if sum, _, err := db.Add(ctx, []byte("a"), 0); err != nil || sum != commits {
		t.Errorf("after %d commits, the sum is %d, %v", commits, sum, err)
	}
}

// TestCommands runs the commands that address particular nodes, and a backup follower. One advertised
// address refuses connections, one never responds, and one is the forwarded port of another node.
func TestCommands(t *testing.T) {
	t.Parallel()
	c, backup := start(t, false), filepath.Join(t.TempDir(), "backup")
	silent, err := net.Listen("tcp", c.Nodes[1].Address)
	must(t, err)
	defer silent.Close()
	c.Entrance, _ = c.Forward(t, c.Nodes[2].Address, c.Nodes[0])
	wantRelayed(t, c, 3)
	c.Session(t, "backup", "--follow", backup)
	c.Eventually(t, "a full backup", func() error {
		if r := c.CLI(t, "backup", "list", backup); r.Code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	for _, n := range c.Nodes {
		if s, err := c.Client(t).Admin().NodeStatus(patient(t), n.ID); err != nil || s.Info.ID != n.ID {
			t.Errorf("the status of node %d is %+v, %v", n.ID, s, err)
		}
		c.MoveLeader(t, "2", n)
		c.MustCLI(t, "--timeout", "1m", "put", fmt.Sprint("k", n.Index), "followed")
	}
	for _, command := range []string{"nodes", "partitions", "check", "slow", "txs", "locks", "events", "operators", "locate k0", "export", "lock l -- true"} {
		c.MustCLI(t, strings.Fields("--timeout 1m "+command)...)
	}
	copies := 0
	c.Eventually(t, "the last write in the backup", func() error {
		copies++
		name := fmt.Sprint("copy", copies)
		c.MustCLI(t, "restore", backup, "--keyspace", "default", "--as", name)
		if r := c.CLI(t, "--keyspace", name, "get", "k2"); !strings.Contains(r.Stdout, "followed") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})

	c.Entrance = c.Target() // only one of these addresses responds
	must(t, silent.Close())
	wantRelayed(t, c, 3)
}

// TestRouteFollowsTheNetwork makes the advertised addresses reachable under load, and then unreachable.
func TestRouteFollowsTheNetwork(t *testing.T) {
	t.Parallel()
	c, entrance := start(t, true), cluster.FreeAddresses(t, 1)[0]
	var closeEntrance func()
	c.Entrance, closeEntrance = c.Forward(t, entrance, c.Nodes[0])
	db := c.Client(t)
	l := startLoad(t, db)
	l.awaitProgress(t, c)
	var closers []func()
	for _, n := range c.Nodes {
		_, stop := c.Forward(t, n.Address, n)
		closers = append(closers, stop)
	}
	for _, n := range c.Nodes {
		c.Eventually(t, "a direct route", func() error {
			if relayed, err := db.Admin().Router().Probe(t.Context(), n.Address); relayed || err != nil {
				return fmt.Errorf("node %d: relayed %v, %v", n.ID, relayed, err)
			}
			return nil
		})
	}
	wantRelayed(t, c, 0)
	c.Eventually(t, "the end of the tunnels", func() error { return noTunnels(c, c.Nodes[0]) })
	closeEntrance()
	l.awaitProgress(t, c)

	c.Forward(t, entrance, c.Nodes[0])
	for _, stop := range closers {
		stop()
	}
	l.awaitProgress(t, c)
	l.stop()
}

// TestRelayingStartsAfterAnOutage takes all connections from a client that has never relayed. Only its
// seed becomes reachable again.
func TestRelayingStartsAfterAnOutage(t *testing.T) {
	t.Parallel()
	c := start(t, true)
	for _, seed := range []string{c.Nodes[0].Address, cluster.FreeAddresses(t, 1)[0]} {
		_, stop := c.Forward(t, seed, c.Nodes[0])
		closers := []func(){stop}
		for _, n := range c.Nodes {
			if n.Address != seed {
				_, stop := c.Forward(t, n.Address, n)
				closers = append(closers, stop)
			}
		}
		c.Entrance = seed
		l := startLoad(t, c.Client(t))
		l.awaitProgress(t, c)
		for _, stop := range closers {
			stop()
		}
		time.Sleep(time.Second) // for the retries to fail
		_, stop = c.Forward(t, seed, c.Nodes[0])
		l.awaitProgress(t, c)
		l.stop()
		stop()
	}
}

// noTunnels returns an error if a node's metrics show that it relays.
func noTunnels(c *cluster.Cluster, n *cluster.Node) (err error) {
	var conn net.Conn
	if c.Inside(func() { conn, err = net.Dial("tcp", n.Admin) }); err != nil {
		return err
	}
	defer conn.Close()
	_, _ = io.WriteString(conn, "GET /metrics HTTP/1.0\r\n\r\n")
	if text, err := io.ReadAll(conn); !strings.Contains(string(text), `kvd_connections{kind="relay",port="listen",tls="yes"} 0`) {
		return fmt.Errorf("node %d still relays (%v)", n.ID, err)
	}
	return nil
}

// TestMappedPort: a single node cannot reach the address that it advertises, as in a container.
func TestMappedPort(t *testing.T) {
	t.Parallel()
	c := cluster.NewIsolated(t, 1)
	c.Nodes[0].Address, c.Nodes[0].WithoutJoin = c.Entrance, true
	c.Restart(t)
	c.MustCLI(t, "--timeout", "1m", "put", "k", "v")
	wantRelayed(t, c, 0)
}

// TestAddressNewerThanTheMap: idle clients get the address from the cluster's status, and not from
// their partition map.
func TestAddressNewerThanTheMap(t *testing.T) {
	t.Parallel()
	c := cluster.NewIsolated(t, 1)
	n := c.Nodes[0]
	n.WithoutJoin = true
	c.Restart(t)
	asking, probing := c.Client(t), c.Client(t)
	n.Kill(t)
	n.Address = cluster.FreeAddresses(t, 1)[0]
	c.Restart(t)
	ctx, cancel := context.WithTimeout(t.Context(), cluster.Patience)
	defer cancel()
	if relayed, err := probing.Admin().Router().Probe(ctx, n.Address); !relayed || err != nil {
		t.Errorf("relayed %v, %v", relayed, err)
	}
	if s, err := asking.Admin().Router().Admin(ctx, n.Address, &kv.AdminRequest{NodeStatus: &kv.NodeQuery{}}); err != nil || s.Node.Info.ID != n.ID {
		t.Errorf("the status is %+v, %v", s, err)
	}
}
