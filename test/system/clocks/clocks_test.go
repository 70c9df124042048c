package clocks

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// setClock puts the wall clock of a node off by some time. A running node notices only if its clock
// was set before it started.
func setClock(t *testing.T, n *cluster.Node, off time.Duration) {
	t.Helper()
	if !invariant.Expensive {
		t.Skip("only a build with the tag invariants takes a wrong clock")
	}
	path := n.Data + ".clock"
	if err := errors.Join(os.WriteFile(path+".new", []byte(off.String()), 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
}

// startWithClocks starts a node for each error of a wall clock.
func startWithClocks(t *testing.T, off ...time.Duration) *cluster.Cluster {
	t.Helper()
	c := cluster.New(t, len(off))
	for i, n := range c.Nodes {
		setClock(t, n, off[i])
	}
	c.Restart(t)
	return c
}

// put writes a key, and checks that its timestamp is the time of day.
func put(t *testing.T, c *cluster.Cluster, db *client.Client, key, value string, opts ...client.WriteOption) (called, acknowledged time.Time) {
	t.Helper()
	var done client.Commit
	c.Eventually(t, "a write succeeds", func() (err error) {
		called = time.Now()
		done, err = db.Put(t.Context(), []byte(key), []byte(value), opts...)
		return err
	})
	acknowledged = time.Now()
	if at := time.UnixMilli(done.Timestamp.UnixMillis()); at.Before(called.Add(-kv.TimeErrorMax)) || at.After(acknowledged.Add(kv.TimeErrorMax)) {
		t.Fatalf("a write between %v and %v has the timestamp %v", called, acknowledged, at)
	}
	return called, acknowledged
}

// expires writes a key with a TTL, and checks that it goes, but not early.
func expires(t *testing.T, c *cluster.Cluster, db *client.Client, ttl time.Duration, meanwhile func()) {
	t.Helper()
	called, _ := put(t, c, db, "session", "alice", client.WithTTL(ttl))
	meanwhile()
	gone(t, c, db, "session")
	if lived := time.Since(called); lived < ttl {
		t.Errorf("a key with a TTL of %v was gone after %v", ttl, lived)
	}
}

func gone(t *testing.T, c *cluster.Cluster, db *client.Client, key string) {
	t.Helper()
	c.Eventually(t, key+" expires", func() error {
		if _, err := db.Get(t.Context(), []byte(key)); !errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("a read returns the error %w", err)
		}
		return nil
	})
}

func reports(t *testing.T, c *cluster.Cluster, text string) (said string) {
	t.Helper()
	c.Eventually(t, "the status says: "+text, func() error {
		s, err := c.Status(t)
		if said = strings.Join(s.Unhealthy, "; "); err == nil && (s.Healthy || !strings.Contains(said, text)) {
			err = errors.New("it says: " + said)
		}
		return err
	})
	return said
}

func metric(t *testing.T, n *cluster.Node, name string) (value float64) {
	t.Helper()
	r, err := http.Get("http://" + n.Admin + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
	if _, bad := fmt.Sscan(rest, &value); err != nil || bad != nil {
		t.Fatalf("no metric %s: %v", name, errors.Join(err, bad))
	}
	return value
}

func leader(t *testing.T, c *cluster.Cluster) (led *cluster.Node) {
	t.Helper()
	c.Eventually(t, "the core has a leader", func() error {
		s, err := c.Status(t)
		for _, n := range c.Nodes {
			if err == nil && n.ID == s.CoreLeader {
				led = n
				return nil
			}
		}
		return fmt.Errorf("its leader is node %d: %w", s.CoreLeader, err)
	})
	return led
}

func moveCore(t *testing.T, c *cluster.Cluster, to *cluster.Node) {
	t.Helper()
	c.Eventually(t, "the core has moved", func() error {
		if leader(t, c) == to {
			return nil
		}
		return errors.New(c.CLI(t, "move-leader", "1", fmt.Sprint(to.ID)).String())
	})
}

// TestOutage stops a cluster for a minute, by starting it with clocks that are a minute behind.
func TestOutage(t *testing.T) {
	t.Parallel()
	const outage = time.Minute
	c := startWithClocks(t, -outage, -outage, -outage)
	c.WaitHealthy(t)
	c.MustCLI(t, "put", "brief", "x", "--ttl", "55s")
	c.MustCLI(t, "put", "month", "x", "--ttl", "720h")
	c.KillAll(t)
	for _, n := range c.Nodes {
		setClock(t, n, 0)
	}
	c.Restart(t)
	db := c.Client(t)
	expires(t, c, db, 4*time.Second, func() { gone(t, c, db, "brief") })
	c.MustCLI(t, "get", "month")
	c.WaitHealthy(t)
}

// TestReadsByTime reads right after each of several changes of the core's leader.
func TestReadsByTime(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	c.WaitHealthy(t)
	db := c.Client(t)
	for round := range 4 {
		old := leader(t, c)
		if round == 3 {
			old.Kill(t)
		} else {
			moveCore(t, c, c.Nodes[(old.Index+1)%len(c.Nodes)])
		}
		value := fmt.Sprint("round", round)
		_, acknowledged := put(t, c, db, "color", value)
		at := acknowledged.Add(kv.TimeErrorMax + time.Millisecond)
		time.Sleep(time.Until(at.Add(500 * time.Millisecond)))
		for _, flags := range [][]string{{"--stale-by", "500ms"}, {"--max-stale", "500ms"}, {"--at", at.Format(time.RFC3339Nano)}} {
			r := c.CLI(t, append([]string{"get", "color", "-o", "raw"}, flags...)...)
			if strings.TrimSpace(r.Stdout) != value || strings.Contains(r.Stderr, "not verified") {
				t.Errorf("after %s was written:\n%v", value, r)
			}
		}
		if p, err := db.Get(t.Context(), []byte("color"), client.WithBound(client.AtTime(at))); err != nil || string(p.Value) != value {
			t.Errorf("AtTime reads %q, %v, want %s", p.Value, err, value)
		}
	}
}

// TestOneWrongClock lets the node with the wrong clock lead the core, before and after an outage.
func TestOneWrongClock(t *testing.T) {
	t.Parallel()
	c := startWithClocks(t, 0, time.Hour, 0)
	db, wrong := c.Client(t), c.Nodes[1]
	expires(t, c, db, 3*time.Second, func() { moveCore(t, c, wrong) })
	put(t, c, db, "k", "v")
	if said := reports(t, c, wrong.Address+" is 1h0m0s ahead of the other clocks"); strings.Count(said, "the wall clock of") != 1 {
		t.Errorf("the status names other clocks too: %s", said)
	}
	c.KillAll(t)
	c.Restart(t)
	put(t, c, db, "k", "v")
	setClock(t, wrong, 0)
	c.WaitHealthy(t)
}

// TestJump sets the clock of a single node far ahead for a moment.
func TestJump(t *testing.T) {
	t.Parallel()
	c := startWithClocks(t, 0)
	c.WaitHealthy(t)
	db := c.Client(t)
	var during time.Time
	expires(t, c, db, 4*time.Second, func() {
		setClock(t, c.Nodes[0], 1000*time.Hour)
		reports(t, c, "cluster time is 1000h0m0s behind most wall clocks")
		if offset := metric(t, c.Nodes[0], "kvd_cluster_time_offset_seconds"); math.Abs(offset+1000*3600) > 1 {
			t.Errorf("the offset is %v s", offset)
		}
		_, during = put(t, c, db, "k", "v")
		if r := c.CLI(t, "get", "k", "--max-stale", "1ms"); r.Code == 0 || !strings.Contains(r.Stderr, "not verified") {
			t.Errorf("a read by time does not fail:\n%v", r)
		}
	})
	setClock(t, c.Nodes[0], 0)
	c.WaitHealthy(t)
	c.KillAll(t)
	c.Restart(t)
	_, after := put(t, c, db, "k", "v")
	if _, err := db.Get(t.Context(), []byte("k"), client.WithBound(client.AtTime(during))); kv.KindOf(err) != kv.Invalid {
		t.Errorf("a read at a time during the jump returns %v", err)
	}
	if err := db.CheckTime(t.Context(), after.Add(2*kv.TimeErrorMax), after.Add(time.Hour)); err != nil {
		t.Errorf("the time after the jump is not verified: %v", err)
	}
}

// TestStep starts two of three nodes with clocks that disagree. Cluster time takes the earlier one,
// and steps forward when the third node decides. The step must end no TTL, in copies either.
func TestStep(t *testing.T) {
	t.Parallel()
	const behind = 100 * time.Second // a longer step would wait for five minutes
	c := startWithClocks(t, -behind, -behind, -behind)
	c.WaitHealthy(t)
	c.KillAll(t)
	setClock(t, c.Nodes[1], 0)
	setClock(t, c.Nodes[2], 0)
	c.Nodes[0].Launch(t)
	c.Nodes[1].Restart(t)
	reports(t, c, "no majority of the core's voters agrees")
	called := time.Now()
	c.MustCLI(t, "put", "lasting", "x", "--ttl", "95s")

	c.Nodes[2].Restart(t)
	c.Eventually(t, "the step is applied, and only the wrong clock is reported", func() error {
		if said := reports(t, c, c.Nodes[0].Address+" is 1m40s behind the other clocks"); strings.Contains(said, "cluster time") {
			return errors.New(said)
		}
		return nil
	})
	db := c.Client(t)
	expires(t, c, db, time.Second, func() {})
	var line struct {
		Expires time.Time `json:"kvd_expires"`
	}
	exported := c.MustCLI(t, "export", "lasting")
	if err := json.Unmarshal([]byte(exported), &line); err != nil || line.Expires.Before(called.Add(95*time.Second-kv.TimeErrorMax)) {
		t.Errorf("a key that was written at %v for 95 s is exported as %q: %v", called, exported, err)
	}
	dir := filepath.Join(t.TempDir(), "backup")
	c.MustCLI(t, "backup", dir)
	c.MustCLI(t, "restore", dir, "--keyspace", "default", "--as", "copy")
	c.MustCLI(t, "get", "lasting", "--keyspace", "copy")
}
