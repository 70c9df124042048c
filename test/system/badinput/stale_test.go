package badinput

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// orphanedAfter is how long a replica of the core without a leader counts as a member (rule L79).
const orphanedAfter = 10 * time.Second

// showsStale checks what a new kvcli process shows through one node.
func showsStale(t *testing.T, c *cluster.Cluster, n *cluster.Node, since time.Time) {
	t.Helper()
	for command, want := range map[string]string{"status": `"healthy":false`, "nodes": c.Nodes[3].Address, "partitions": `"keyspace":"shop"`} {
		least := time.Since(since)
		r := cluster.Run(t, nil, c.Binaries.KVCLI, "--target", n.Address, "-o", "jsonl", command)
		if r.Code != exitUnavailable || !strings.Contains(r.Stdout, want) || !strings.Contains(r.Stderr, "stale") {
			t.Fatalf("through node %d: %v", n.ID, r)
		}
		for line := range strings.Lines(r.Stdout) {
			var row struct {
				Stale bool
				Age   float64 `json:"stale_age_ms"`
			}
			// A leader may still have answered for a moment after its followers were gone.
			if err := json.Unmarshal([]byte(line), &row); err != nil || !row.Stale || row.Age < float64(least.Milliseconds())/2 {
				t.Errorf("through node %d, %v into the outage: %s (%v)", n.ID, least, line, err)
			}
		}
	}
}

// TestStaleAnswers takes the core's majority away for longer than an election could last.
func TestStaleAnswers(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 4)
	c.WaitHealthy(t)
	c.MustCLI(t, "keyspace", "create", "shop")
	shop := c.Client(t).In("shop").Admin()
	registry, err := shop.Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var voters []*cluster.Node
	var outsider *cluster.Node
	for _, n := range c.Nodes {
		if slices.ContainsFunc(registry, func(i kv.NodeInfo) bool { return i.ID == n.ID && i.Core }) {
			voters = append(voters, n)
		} else {
			outsider = n
		}
		c.Eventually(t, "the node has stored the new keyspace", func() error {
			if b, err := os.ReadFile(n.File("last-known")); !strings.Contains(string(b), "shop") {
				return fmt.Errorf("not yet (%v)", err)
			}
			return nil
		})
	}
	voters[1].Kill(t)
	voters[2].Pause(t)
	began := time.Now()
	time.Sleep(orphanedAfter + 2*time.Second)

	showsStale(t, c, voters[0], began)
	var stale *client.StaleError
	if s, err := shop.Status(t.Context()); !errors.As(err, &stale) || !s.Stale || s.Age != stale.Age || s.Version != kv.VersionNewest {
		t.Errorf("Status: %+v, %v", s, err)
	}
	if nodes, err := shop.Nodes(t.Context()); !errors.Is(err, client.ErrUnavailable) || len(nodes) != 4 {
		t.Errorf("Nodes: %+v, %v", nodes, err)
	}
	if all, err := shop.Partitions(t.Context()); !errors.As(err, &stale) || len(all) != 1 {
		t.Errorf("Partitions: %+v, %v", all, err)
	}
	if r := cluster.Run(t, nil, c.Binaries.KVCLI, "--target", "kvd://"+voters[0].Address+"/unknown", "nodes"); !strings.Contains(r.Stdout, `"stale":true`) {
		t.Errorf("with a keyspace that the map lacks: %v", r)
	}

	voters[0].Kill(t)
	showsStale(t, c, outsider, began)
	outsider.Kill(t)
	for _, n := range []*cluster.Node{outsider, voters[0]} { // Each is the only node that answers.
		n.Launch(t)
		c.Eventually(t, "the restarted node answers", func() error {
			if r := cluster.Run(t, nil, c.Binaries.KVCLI, "--target", n.Address, "nodes"); r.Stdout == "" {
				return errors.New(r.String())
			}
			return nil
		})
		showsStale(t, c, n, began)
		n.Kill(t)
	}

	voters[2].Continue(t)
	c.Restart(t)
	c.WaitHealthy(t)
	if out := c.MustCLI(t, "-o", "jsonl", "status"); !strings.Contains(out, `"stale":false,"stale_age_ms":null`) {
		t.Errorf("after the outage: %s", out)
	}
}
