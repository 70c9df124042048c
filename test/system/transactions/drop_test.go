package transactions

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// crossWriters write each key to a keyspace that is to be dropped and to all that are kept, in one
// transaction. The key in the dropped keyspace has a TTL in every second writer.
type crossWriters struct {
	kept  []string
	acked sync.Map // the keys of the transactions that were acknowledged
	count atomic.Int64
}

// start starts writers and waits until some have committed. stop cancels them.
func (w *crossWriters) start(t *testing.T, c *cluster.Cluster, db *client.Client, doomed string, ttl bool) (stop func()) {
	t.Helper()
	return w.run(t, c, func(ctx context.Context, i int) {
		for n := 0; ctx.Err() == nil; n++ {
			key := fmt.Appendf(nil, "%s-%d-%d", doomed, i, n)
			_, err := db.In(doomed).Update(ctx, func(_ context.Context, tx *client.Tx) error {
				if ttl && i%2 == 0 {
					tx.Put(key, key, client.WithTTL(time.Hour))
				} else {
					tx.Put(key, key)
				}
				for _, name := range w.kept {
					tx.In(name).Put(key, key)
				}
				return nil
			})
			if kv.KindOf(err) == kv.NotFound {
				return
			} else if err == nil {
				w.acked.Store(string(key), true)
				w.count.Add(1)
			}
		}
	})
}

// startScripts is like start, but each writer is a script of the cluster's kvcli. A script ends at its
// first error.
func (w *crossWriters) startScripts(t *testing.T, c *cluster.Cluster, doomed string) (stop func()) {
	t.Helper()
	return w.run(t, c, func(ctx context.Context, i int) {
		var script strings.Builder
		for n := range 5000 {
			put := fmt.Sprintf("put %s-%d-%d %[1]s-%[2]d-%[3]d", doomed, i, n)
			fmt.Fprintf(&script, "use %s\nbegin\n%s%s\n", doomed, put, []string{" --ttl 1h", ""}[i%2])
			for _, name := range w.kept {
				fmt.Fprintf(&script, "use %s\n%s\n", name, put)
			}
			script.WriteString("commit\n")
		}
		cmd := exec.CommandContext(ctx, c.Binaries.KVCLI, "--target", c.Target())
		cmd.Env, cmd.Stdin = cluster.Environment(), strings.NewReader(script.String())
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Error(err)
			return
		}
		for n, lines := 0, bufio.NewScanner(out); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), `{"version":`) { // the result of a commit
				w.acked.Store(fmt.Sprintf("%s-%d-%d", doomed, i, n), true)
				w.count.Add(1)
				n++
			}
		}
		_ = cmd.Wait() // the drop or the context ends the script
	})
}

// run runs writers in parallel, and waits until some of their transactions have committed.
func (w *crossWriters) run(t *testing.T, c *cluster.Cluster, write func(ctx context.Context, writer int)) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i := range 16 {
		running.Go(func() { write(ctx, i) })
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	enough := w.count.Load() + 100
	c.Eventually(t, "transactions commit", func() error {
		if w.count.Load() < enough {
			return errors.New("too few have")
		}
		return nil
	})
	return stop
}

// lostWrite is a line of kvcli keyspace lost-writes.
type lostWrite struct {
	Seq                         int
	Write, Keyspace, Key, Value string
}

// verify waits until no transaction is left, and checks that each one that was acknowledged, or is
// applied anywhere, is applied or saved in all kept keyspaces. It returns the saved writes.
func (w *crossWriters) verify(t *testing.T, c *cluster.Cluster, db *client.Client) (lost []lostWrite) {
	t.Helper()
	c.Eventually(t, "all transactions end", func() error {
		if r := c.CLI(t, "txs"); r.Code != 0 || r.Stdout != "" {
			return errors.New(r.String())
		}
		return nil
	})
	saved := map[lostWrite]bool{}
	for line := range strings.Lines(c.MustCLI(t, "keyspace", "lost-writes")) {
		var l lostWrite
		if err := json.Unmarshal([]byte(line), &l); err != nil || !slices.Contains(w.kept, l.Keyspace) && l.Write != "applied" {
			t.Fatalf("this write should not have been saved: %s%v", line, err)
		}
		lost = append(lost, l)
		l.Seq = 0
		saved[l] = true
	}
	appliedIn := map[string][]string{}
	w.acked.Range(func(key, _ any) bool {
		appliedIn[key.(string)] = nil
		return true
	})
	for _, name := range w.kept {
		for p, err := range db.In(name).Scan(t.Context(), client.Range{}) {
			if err != nil {
				t.Fatal(err)
			}
			appliedIn[string(p.Key)] = append(appliedIn[string(p.Key)], name)
		}
	}
	for key, in := range appliedIn {
		for _, name := range w.kept {
			if !slices.Contains(in, name) && !saved[lostWrite{Write: "put", Keyspace: name, Key: key, Value: key}] {
				t.Errorf("%s is neither applied nor saved in %s; it is applied in %q", key, name, in)
			}
		}
	}
	return lost
}

// awaitReport waits until the status has a problem with the text, or, for "", until it has none.
func awaitReport(t *testing.T, c *cluster.Cluster, text string) {
	t.Helper()
	c.Eventually(t, fmt.Sprintf("the status reports %q", text), func() error {
		s, err := c.Status(t)
		if all := strings.Join(s.Unhealthy, "\n"); err == nil && (text == "" && !s.Healthy || !strings.Contains(all, text)) {
			return errors.New(all)
		}
		return err
	})
}

// awaitVersion waits until the cluster is at a version.
func awaitVersion(t *testing.T, c *cluster.Cluster, want kv.Version) {
	t.Helper()
	c.Eventually(t, fmt.Sprint("version ", want), func() error {
		s, err := c.Status(t)
		if err == nil && s.Version < want {
			return fmt.Errorf("it is at %d: %s", s.Version, s.Upgrade)
		}
		return err
	})
}

// dismissAll checks that lost writes are reported until they are dismissed.
func dismissAll(t *testing.T, c *cluster.Cluster, lost []lostWrite) {
	t.Helper()
	awaitReport(t, c, fmt.Sprintf("saved writes (%d)", len(lost)))
	last := fmt.Sprint(lost[len(lost)-1].Seq)
	if r := c.CLI(t, "keyspace", "dismiss-writes", last); r.Code == 0 {
		t.Errorf("the writes are dismissed without --yes: %s", r)
	}
	c.MustCLI(t, "keyspace", "dismiss-writes", last, "--yes")
	if left := c.MustCLI(t, "keyspace", "lost-writes"); left != "" {
		t.Errorf("after the dismissal there is still:\n%s", left)
	}
	awaitReport(t, c, "")
}

// TestDropUnderTransactions drops keyspaces while they anchor transactions, with and without TTLs.
func TestDropUnderTransactions(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 3)
	c.MustCLI(t, "keyspace", "create", "kept")
	db, w := c.Client(t), &crossWriters{kept: []string{"default", "kept"}}
	for round := range 3 {
		name := fmt.Sprint("doomed", round)
		c.MustCLI(t, "keyspace", "create", name, "--scheme", "hash", "--partitions", "3")
		w.start(t, c, db, name, true)
		c.MustCLI(t, "--target", c.Nodes[round].Address, "keyspace", "drop", name, "--yes")
	}
	c.MustCLI(t, "keyspace", "create", "again")
	c.MustCLI(t, "keyspace", "drop", "again", "--yes")
	c.MustCLI(t, "keyspace", "create", "again") // the name is free at once
	c.Eventually(t, "the dropped replicas are deleted", func() error {
		s, err := db.Admin().Status(t.Context())
		if err == nil && slices.ContainsFunc(s.Nodes, func(n kv.NodeReport) bool { return n.Replicas != s.Partitions.Total }) {
			return fmt.Errorf("%d partitions, but %+v", s.Partitions.Total, s.Nodes)
		}
		return err
	})
	if lost := w.verify(t, c, db); len(lost) > 0 {
		t.Errorf("drops that waited have lost %+v", lost)
	}
	c.MustCLI(t, "backup", filepath.Join(t.TempDir(), "backup"))
	awaitReport(t, c, "")
}

// strand creates a keyspace and takes its majority away under transactions, so that locks stay in
// the keyspace "default", which keeps its own. It returns the nodes that it has killed.
func strand(t *testing.T, c *cluster.Cluster, w *crossWriters, name string) (killed []*cluster.Node) {
	c.MustCLI(t, "keyspace", "create", name)
	var anchor, kept cluster.Partition
	on := func(p cluster.Partition) (nodes []*cluster.Node) {
		for _, r := range p.Replicas {
			nodes = append(nodes, c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n.ID == r.Node })])
		}
		return nodes
	}
	c.Eventually(t, "the anchor is led by a node that stays", func() error {
		all, err := c.Partitions(t)
		if err != nil {
			return err
		}
		anchor = all[slices.IndexFunc(all, func(p cluster.Partition) bool { return p.Keyspace == name })]
		kept = all[slices.IndexFunc(all, func(p cluster.Partition) bool { return p.Keyspace == "default" })]
		killed = slices.DeleteFunc(on(anchor), func(n *cluster.Node) bool { return n.ID == anchor.Leader })
		if len(killed) == 2 && len(slices.DeleteFunc(on(kept), func(n *cluster.Node) bool { return slices.Contains(killed, n) })) >= 2 {
			return nil
		}
		return errors.New(c.CLI(t, "move-leader", fmt.Sprint(anchor.ID)).String())
	})
	// A client anchors a commit at the core's leader if it can, so that node must not lead "default".
	status, err := c.Status(t)
	if err != nil {
		t.Fatal(err)
	}
	stay := slices.DeleteFunc(on(kept), func(n *cluster.Node) bool { return slices.Contains(killed, n) || n.ID == status.CoreLeader })
	c.MoveLeader(t, fmt.Sprint(kept.ID), stay[0])
	stop := w.start(t, c, c.Client(t), name, false)
	for _, n := range killed {
		n.Kill(t)
	}
	c.Eventually(t, "the anchor loses its leader", func() error {
		if r := c.CLI(t, "--keyspace", name, "--timeout", "1s", "get", "none"); r.Code == exitNotFound {
			return errors.New(r.String())
		}
		return nil
	})
	stop()
	return killed
}

// TestDropWaitsAndCanBeForced drops a keyspace that has lost its majority with transactions in flight.
func TestDropWaitsAndCanBeForced(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, 5, "--commit", "two-phase")
	db, w := c.Client(t), &crossWriters{kept: []string{"default"}}
	killed := strand(t, c, w, "doomed")
	c.MustCLI(t, "keyspace", "drop", "doomed", "--yes")
	awaitReport(t, c, "has had unresolved transactions for")
	awaitReport(t, c, `the drop of keyspace "doomed" is waiting`)

	c.MustCLI(t, "keyspace", "force-drop", "doomed", "--yes")
	lost := w.verify(t, c, db)
	if len(lost) == 0 {
		t.Fatal("no write was saved")
	}
	for _, n := range killed {
		n.Restart(t)
	}
	c.KillAll(t)
	c.Restart(t)
	c.WaitHealthy(t)
	if again := w.verify(t, c, db); !slices.Equal(again, lost) {
		t.Errorf("after a restart the saved writes are %+v, want %+v", again, lost)
	}
	dismissAll(t, c, lost)
}

// TestLocksLeftByTheSecondReleaseAreCleared has that release drop keyspaces until it leaves locks
// behind, and then starts this program on its store.
func TestLocksLeftByTheSecondReleaseAreCleared(t *testing.T) {
	for _, mode := range []string{"two-phase", "parallel"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, 1, "--commit", mode)
			c.Nodes[0].KVD = cluster.BuildReleased(t, cluster.SecondRelease).KVD
			current := c.Binaries.KVCLI
			c.Binaries.KVCLI = cluster.BuildReleased(t, cluster.SixthRelease).KVCLI // the last that supports that node
			c.Restart(t)
			awaitVersion(t, c, 8)
			c.MustCLI(t, "keyspace", "create", "kept")
			w := &crossWriters{kept: []string{"default", "kept"}}
			round := 0
			c.Eventually(t, "the release leaves a lock", func() error {
				round++
				name := fmt.Sprint("doomed", round)
				c.MustCLI(t, "keyspace", "create", name)
				stop := w.startScripts(t, c, name)
				c.MustCLI(t, "keyspace", "drop", name, "--yes")
				stop()
				c.Nodes[0].Stop(t) // locks in memory do not count
				c.Restart(t)
				c.WaitHealthy(t)
				if !strings.Contains(c.MustCLI(t, "--keyspace", "kept", "locks"), name) {
					return errors.New("it has left none")
				}
				return nil
			})

			c.Nodes[0].Stop(t)
			c.Nodes[0].KVD = ""
			c.Binaries.KVCLI = current
			c.Restart(t)
			lost := w.verify(t, c, c.Client(t))
			if len(lost) == 0 {
				t.Fatal("no write was saved")
			}
			c.MustCLI(t, "backup", filepath.Join(t.TempDir(), "backup"))
			dismissAll(t, c, lost)
		})
	}
}
