package transactions

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/proto/apipb"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// snapshotRun starts a snapshot or a transaction, and calls fn with a function that reads in it.
type snapshotRun func(fn func(get func(key string) string)) error

// goRuns are the entries of the Go client. Each has a client of its own.
func goRuns(t *testing.T, c *cluster.Cluster) map[string]snapshotRun {
	ctx := t.Context()
	getter := func(r client.Reader) func(string) string {
		return func(key string) string {
			p, err := r.Get(ctx, []byte(key))
			if err != nil {
				t.Errorf("get %s: %v", key, err)
			}
			return string(p.Value)
		}
	}
	viewer, updater, beginner := c.Client(t), c.Client(t), c.Client(t)
	return map[string]snapshotRun{
		"View": func(fn func(func(string) string)) error {
			return viewer.View(ctx, func(_ context.Context, s *client.Snapshot) error { fn(getter(s)); return nil })
		},
		"Update": func(fn func(func(string) string)) error {
			_, err := updater.Update(ctx, func(_ context.Context, tx *client.Tx) error { fn(getter(tx)); return nil })
			return err
		},
		"Begin": func(fn func(func(string) string)) error {
			tx, err := beginner.Begin(ctx)
			if err != nil {
				return err
			}
			fn(getter(tx))
			return tx.Rollback(ctx)
		},
	}
}

func kvcliRun(t *testing.T, c *cluster.Cluster) snapshotRun {
	return func(fn func(func(string) string)) error {
		s := c.Session(t)
		s.Say(t, "begin")
		s.Hear(t)
		fn(func(key string) string {
			s.Say(t, "get "+key)
			return s.Hear(t)
		})
		s.Say(t, "rollback")
		if r := s.End(t); r.Code != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	}
}

func grpcRun(t *testing.T, address string) snapshotRun {
	return func(fn func(func(string) string)) error {
		conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
		if err != nil {
			return err
		}
		var at uint64
		fn(func(key string) string {
			q := &apipb.ReadRequest{Keys: []*apipb.Key{{Key: []byte(key)}}, At: at}
			a, err := apipb.NewKeysClient(conn).Read(t.Context(), q)
			if err != nil {
				t.Errorf("get %s: %v", key, err)
				return ""
			}
			at = a.GetReadTimestamp()
			return string(a.GetPairs()[0].GetValue())
		})
		return conn.Close()
	}
}

// TestFirstReadFixesTheState has another client commit just before and just after a first read. The
// two keys and the oracle are on three different nodes.
func TestFirstReadFixesTheState(t *testing.T) {
	t.Parallel()
	c := cluster.NewBehindProxies(t, 3, "--leaders", "spread")
	c.Restart(t)
	c.WaitHealthy(t)
	c.MustCLI(t, "--timeout", "1m", "split", "m")
	writer := c.Client(t)
	put := func(key, value string) {
		if _, err := writer.Put(t.Context(), []byte(key), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	spreadLeaders(t, c)
	put("a", "first")
	check := func(name string, run snapshotRun, beforeRead, afterCommit func()) {
		err := run(func(get func(string) string) {
			put("x", "before "+name)
			beforeRead()
			get("a")
			put("x", "after")
			afterCommit()
			if got := get("x"); !strings.Contains(got, "before "+name) {
				t.Errorf("%s read %s", name, got)
			}
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	runs := goRuns(t, c)
	runs["kvcli"], runs["gRPC"] = kvcliRun(t, c), grpcRun(t, c.Nodes[1].Address)
	// While this way is cut, the proxy holds the request for a timestamp back.
	toOracle := cluster.Way{From: cluster.Clients, To: 0}
	for name, run := range runs {
		check(name, run, func() {}, func() {})
		check(name+" with a late draw", run, func() { c.Network.Cut(toOracle) }, func() { c.Network.Heal(toOracle) })
	}
}

// spreadLeaders gives the core and the two partitions a node each. The first node leads the core.
func spreadLeaders(t *testing.T, c *cluster.Cluster) {
	c.Eventually(t, "the leaders are spread", func() error {
		all, err := c.Partitions(t)
		if err != nil || len(all) != len(c.Nodes) {
			return fmt.Errorf("partitions: %v, %v", all, err)
		}
		for i, p := range all { // The core comes first.
			if to := c.Nodes[i].ID; p.Leader != to {
				err = fmt.Errorf("%v", c.CLI(t, "move-leader", fmt.Sprint(p.ID), fmt.Sprint(to)))
			}
		}
		return err
	})
}
