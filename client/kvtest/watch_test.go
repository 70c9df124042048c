package kvtest_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/watching"
)

// TestWatch is told whole transactions over several partitions, in the order of their commits, while nodes fail and leaders move, and
// goes on from a place with another client.
func TestWatch(t *testing.T) {
	cluster := kvtest.NewCluster(t, 3)
	c := cluster.Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for name, scheme := range map[string]client.Scheme{"range": client.ByRange([]byte("b"), []byte("c")), "hash": client.ByHash(5)} {
		if err := c.Admin().CreateKeyspace(ctx, name, scheme); err != nil {
			t.Fatal(err)
		}
		const transactions = 120
		f := watching.NewFollower()
		f.Follow(ctx, t, c.In(name), 0)
		wrote := make(chan map[client.Timestamp]string)
		go func() { wrote <- watching.WriteTriples(ctx, t, c.In(name), transactions) }()
		f.Follow(ctx, t, c.In(name), transactions/4)
		if name == "range" {
			cluster.Kill(1)
		} else {
			cluster.MoveLeader(name, []byte("a1"), 2)
		}
		f.Follow(ctx, t, cluster.Client().In(name), transactions/2)
		if name == "range" {
			cluster.Restart(1)
		}
		f.Follow(ctx, t, c.In(name), transactions)
		f.Check(t, <-wrote)
	}
	drop := sync.OnceValue(func() error { return c.Admin().DropKeyspace(ctx, "hash") })
	var ended error
	for _, ended = range c.In("hash").Watch(ctx, client.All()) {
		if err := drop(); err != nil {
			t.Fatal(err)
		}
	}
	if kv.KindOf(ended) != kv.NotFound || !strings.Contains(ended.Error(), "dropped") {
		t.Errorf("a dropped keyspace: %v", ended)
	}
}

// TestManyWatchesLeaveRoom for the scans of their client: those that wait for a change ask for little, since the node has to have room for
// the answers to all that one client asks.
func TestManyWatchesLeaveRoom(t *testing.T) {
	var refused atomic.Pointer[error]
	c := kvtest.NewServer(t).Client(client.WithHooks(client.Hooks{RPC: func(_ context.Context, i client.RPCInfo) {
		if i.Method == "scan" && kv.KindOf(i.Err) == kv.Unavailable {
			refused.Store(&i.Err)
		}
	}}))
	const watches = 150
	begun := make(chan error, watches)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range watches {
		running.Go(func() {
			told := 0
			for _, err := range c.Watch(ctx, client.All()) {
				if told++; told == 2 || err != nil && told < 2 { // by then it has waited for a change
					begun <- err
				}
			}
		})
	}
	for range watches {
		if err := <-begun; err != nil {
			t.Fatal(err)
		}
	}
	refused.Store(nil)
	for range 100 {
		for _, err := range c.Scan(ctx, client.All()) {
			t.Fatal(err)
		}
	}
	if err := refused.Load(); err != nil {
		t.Error(*err)
	}
}
