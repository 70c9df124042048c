package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/kvd-db/kvd/internal/child"
	"github.com/kvd-db/kvd/internal/testkit/poll"
	"github.com/kvd-db/kvd/kv"
)

// Result holds the output and exit code of a command.
type Result struct {
	Command        string
	Stdout, Stderr string
	Code           int
}

// String formats the command, its output and its exit code.
func (r Result) String() string {
	return fmt.Sprintf("$ %s\n%s%s-> exit code %d", r.Command, r.Stdout, r.Stderr, r.Code)
}

// Run runs a program to completion, with the variables of Environment plus env.
func Run(t testing.TB, env []string, program string, args ...string) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	return start(ctx, t, env, program, args...)()
}

// start starts a program, which is killed when ctx ends. Only the test's goroutine may call wait,
// because it can fail the test.
func start(ctx context.Context, t testing.TB, env []string, program string, args ...string) (wait func() Result) {
	cmd := exec.CommandContext(ctx, program, args...)
	var stdout, stderr bytes.Buffer
	cmd.Env, cmd.Stdout, cmd.Stderr = append(Environment(), env...), &stdout, &stderr
	child.EndWithParent(cmd, syscall.SIGKILL)
	err := cmd.Start()
	return func() Result {
		t.Helper()
		if err == nil {
			err = cmd.Wait()
		}
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) || ctx.Err() != nil {
			t.Fatalf("%s %s: %v\n%s%s", program, strings.Join(args, " "), errors.Join(err, ctx.Err()), stdout.Bytes(), stderr.Bytes())
		}
		command := program[strings.LastIndexByte(program, '/')+1:] + " " + strings.Join(args, " ")
		return Result{Command: command, Stdout: stdout.String(), Stderr: stderr.String(), Code: cmd.ProcessState.ExitCode()}
	}
}

// CLI runs kvcli against all nodes.
func (c *Cluster) CLI(t testing.TB, args ...string) Result {
	t.Helper()
	return Run(t, c.clientVariables(), c.Binaries.KVCLI, append([]string{"--target", c.clientTarget()}, args...)...)
}

// clientVariables returns the environment in which kvcli acts as the cluster's admin.
func (c *Cluster) clientVariables() []string {
	if c.ClientCerts == "" {
		return nil
	}
	return []string{"KVD_CERTS=" + c.ClientCerts}
}

// StartCLI starts a long kvcli command, beside which the test injects faults. It may take several
// times as long as a command of CLI.
func (c *Cluster) StartCLI(t testing.TB, args ...string) (wait func() Result) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*Patience)
	t.Cleanup(cancel)
	return start(ctx, t, c.clientVariables(), c.Binaries.KVCLI, append([]string{"--target", c.clientTarget()}, args...)...)
}

// MustCLI is like CLI, but fails the test unless the command succeeds. It returns standard output.
func (c *Cluster) MustCLI(t testing.TB, args ...string) string {
	t.Helper()
	r := c.CLI(t, args...)
	if r.Code != 0 {
		t.Fatal(r)
	}
	return r.Stdout
}

// Eventually calls f until it returns nil. It fails the test after Patience, or if a node exits
// unexpectedly in the meantime.
func (c *Cluster) Eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	poll.Within(Patience).NoError(t, what, func() error {
		t.Helper()
		err := f()
		for _, n := range c.Nodes {
			if err != nil && n.EndedByItself() {
				t.Fatalf("%s: not yet, and node %d has ended: %v", what, n.Index, err)
			}
		}
		return err
	})
}

// Eventually is Cluster.Eventually for the node's cluster.
func (n *Node) Eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	n.cluster.Eventually(t, what, f)
}

// Status is the output of kvcli status.
type Status struct {
	ClusterID string `json:"cluster_id"`
	Healthy   bool   `json:"healthy"`
	Nodes     struct {
		Live, Suspected, Dead int
	} `json:"nodes"`
	Partitions struct {
		Total           int `json:"total"`
		UnderReplicated int `json:"under_replicated"`
		Unavailable     int `json:"unavailable"`
		Unknown         int `json:"unknown"`
	} `json:"partitions"`
	CoreLeader kv.NodeID `json:"core_leader"`
	Unhealthy  []string  `json:"unhealthy"`
	Version    kv.Version
	Upgrade    string      `json:"upgrade"`
	Rollback   kv.Rollback `json:"rollback"`
	Advice     []string    `json:"advice"`
}

// Status runs kvcli status.
func (c *Cluster) Status(t testing.TB) (Status, error) {
	t.Helper()
	var s Status
	err := c.rows(t, []string{"status"}, func(line []byte) error { return json.Unmarshal(line, &s) })
	return s, err
}

// Partition is a line of kvcli partitions.
type Partition struct {
	ID       kv.PartitionID `json:"id"`
	Keyspace string         `json:"keyspace"`
	Leader   kv.NodeID      `json:"leader"`
	Replicas []struct {
		Node kv.NodeID `json:"node"`
		Role string    `json:"role"`
	} `json:"replicas"`
}

// MoveLeader returns once a node leads a partition. The command alone only starts the transfer, which
// can fail or cross one that the balancer has ordered.
func (c *Cluster) MoveLeader(t testing.TB, partition string, to *Node) {
	t.Helper()
	c.Eventually(t, fmt.Sprintf("node %d leads partition %s", to.ID, partition), func() error {
		if r := c.CLI(t, "move-leader", partition, fmt.Sprint(to.ID)); r.Code != 0 {
			return errors.New(r.String())
		}
		all, err := c.Partitions(t)
		if err == nil && !slices.ContainsFunc(all, func(p Partition) bool { return fmt.Sprint(p.ID) == partition && p.Leader == to.ID }) {
			err = fmt.Errorf("the partitions are %v", all)
		}
		return err
	})
}

// Partitions lists all partitions.
func (c *Cluster) Partitions(t testing.TB) ([]Partition, error) {
	t.Helper()
	var all []Partition
	err := c.rows(t, []string{"partitions"}, func(line []byte) error {
		var p Partition
		err := json.Unmarshal(line, &p)
		all = append(all, p)
		return err
	})
	return all, err
}

// rows runs kvcli with JSON Lines output and calls row for each line.
func (c *Cluster) rows(t testing.TB, args []string, row func([]byte) error) error {
	t.Helper()
	r := c.CLI(t, append([]string{"-o", "jsonl"}, args...)...)
	if r.Code != 0 {
		return errors.New(r.String())
	}
	for line := range strings.Lines(r.Stdout) {
		if err := row([]byte(line)); err != nil {
			return fmt.Errorf("%s: %w", r, err)
		}
	}
	return nil
}

// WaitHealthy waits until every node listed is live, and every partition has all its replicas.
func (c *Cluster) WaitHealthy(t testing.TB) {
	t.Helper()
	c.Eventually(t, "a healthy cluster", func() error {
		s, err := c.Status(t)
		p := s.Partitions
		switch {
		case err != nil:
			return err
		case s.Nodes.Live < len(c.Nodes) || p.Total == 0 || p.UnderReplicated+p.Unavailable+p.Unknown > 0:
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// Check compares all replicas with kvcli check. A difference fails the test immediately. Other
// errors, such as an unresponsive replica, are retried.
func (c *Cluster) Check(t testing.TB) {
	t.Helper()
	const differs = 1
	c.Eventually(t, "a check of all replicas", func() error {
		switch r := c.CLI(t, "check"); r.Code {
		case 0:
			return nil
		case differs:
			t.Fatalf("replicas differ: %s", r)
			return nil
		default:
			return errors.New(r.String())
		}
	})
}

// BusiestLeader returns the running node that leads the most partitions.
func (c *Cluster) BusiestLeader(t testing.TB) *Node {
	t.Helper()
	var busiest *Node
	c.Eventually(t, "find out who leads", func() error {
		all, err := c.Partitions(t)
		leads := map[kv.NodeID]int{}
		for _, p := range all {
			leads[p.Leader]++
		}
		busiest = nil
		for _, n := range c.Nodes {
			if n.Running() && leads[n.ID] > 0 && (busiest == nil || leads[n.ID] > leads[busiest.ID]) {
				busiest = n
			}
		}
		if err == nil && busiest == nil {
			err = errors.New("no running node leads a partition")
		}
		return err
	})
	return busiest
}
