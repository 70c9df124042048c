package cli

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/advice"
	"github.com/kvd-db/kvd/kv"
)

// changing is a cluster that changes as a test says: by the time since it began. Node 4 is the one that is given duties.
type changing struct {
	clusterAdmin
	began      time.Time
	duty       kv.Duty
	node       func(*kv.NodeReport, time.Duration) error
	copying    bool
	partitions func(time.Duration) []kv.PartitionInfo
	events     func(kv.EventsQuery) ([]kv.Event, error)
}

// withChanging runs a test in virtual time, in which its commands must not use the network.
func withChanging(t *testing.T, test func(*testing.T, *testApp, *changing)) {
	a, cluster := newScriptedApp(t)
	a.defaults.timeout = 5 * time.Second
	synctest.Test(t, func(t *testing.T) {
		c := &changing{clusterAdmin: cluster, began: time.Now()}
		a.adminOf = func(*client.Client) clusterAdmin { return c }
		test(t, a, c)
	})
}

func (c *changing) SetDuty(_ context.Context, _ kv.NodeID, d kv.Duty) error {
	c.duty = d
	return nil
}

func (c *changing) Status(ctx context.Context) (*kv.Status, error) {
	s, err := c.clusterAdmin.Status(ctx)
	n := kv.NodeReport{Info: kv.NodeInfo{ID: 4, Address: "db4:7411"}, Liveness: kv.NodeLive, Duty: c.duty}
	if c.node != nil {
		err = c.node(&n, time.Since(c.began))
	}
	s.Nodes = append(s.Nodes, n)
	return s, err
}

func (c *changing) Operators(context.Context) (all []kv.OperatorStatus, _ error) {
	if c.copying {
		all = append(all, kv.OperatorStatus{Partition: 10, Kind: "move-replica", From: 4, To: 1, Reason: "node 4 is leaving"})
	}
	return all, nil
}

func (c *changing) Topology(ctx context.Context, keyspace string) (*kv.Topology, error) {
	t, err := c.clusterAdmin.Topology(ctx, keyspace)
	t.Partitions = c.partitions(time.Since(c.began))
	return t, err
}

func (c *changing) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	return c.Topology(ctx, keyspace)
}

func (c *changing) Events(_ context.Context, q kv.EventsQuery) ([]kv.Event, error) {
	return c.events(q)
}

func (*changing) ChangeReplicas(ctx context.Context, _ kv.PartitionID, _, _ kv.NodeID) error {
	<-ctx.Done()
	return kv.Errorf(kv.Ambiguous, "it goes on")
}

func partitionOn(id kv.PartitionID, voters ...kv.NodeID) kv.PartitionInfo {
	d := &kv.Descriptor{Partition: id, Keyspace: 1, Span: kv.Keyspace{ID: 1}.Span()}
	for _, n := range voters {
		d.Replicas = append(d.Replicas, kv.Replica{Node: n, Role: kv.RoleVoter})
	}
	return kv.PartitionInfo{Descriptor: d, Detail: &kv.PartitionDetail{}}
}

// says runs a command, and wants an exit code and some texts in what it prints or says.
func (ta *testApp) says(t *testing.T, command string, code int, texts ...string) {
	t.Helper()
	out, talk, got := ta.run(strings.Fields(command)...)
	for _, text := range texts {
		if got != code || !strings.Contains(out+talk, text) {
			t.Errorf("%s: want exit code %d and %q, got %d:\n%s%s", command, code, text, got, out, talk)
		}
	}
}

func TestDecommissionOutlastsALongCopyAndAnElection(t *testing.T) {
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		c.copying = true
		c.node = func(n *kv.NodeReport, at time.Duration) error {
			switch {
			case at < time.Minute:
				n.Left = []string{"1 replica is left"}
			case at < time.Minute+5*time.Second:
				return kv.Errorf(kv.Unavailable, "no leader")
			default:
				n.Duty = kv.DutyRemoved
			}
			return nil
		}
		a.says(t, "operators -o csv", exitOK, "10,move-replica,4,1,0,,node 4 is leaving")
		a.says(t, "decommission db4:7411", exitOK, `"duty":"removed"`, "\nnode 4: 1 replica is left\nno leader\n")
	})
}

func TestDecommissionIfExists(t *testing.T) {
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		a.says(t, "decommission db9:7411", exitNotFound, "does not exist")
		if out := a.must(t, "decommission", "db9:7411", "--if-exists"); out != "" || c.duty != kv.DutyActive {
			t.Errorf("for an unknown node, the output is %q and the duty is %v", out, c.duty)
		}
		a.says(t, "decommission db4:7411 --if-exists --no-wait", exitOK, `"duty":"leaving"`)
		c.node = func(*kv.NodeReport, time.Duration) error { return kv.Errorf(kv.Unavailable, "no leader") }
		if _, _, code := a.run("decommission", "db9:7411", "--if-exists"); code == exitOK {
			t.Error("an unavailable cluster counts as one without the node")
		}
	})
}

func TestDuties(t *testing.T) {
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		a.says(t, "drain four", exitUsage, "kvcli nodes")
		a.says(t, "drain 9", exitNotFound, "node 9 does not exist")
		a.says(t, "decommission 4 --lost", exitUsage, "--yes")
		a.says(t, "decommission 4 --lost --yes --undo", exitUsage, "either --lost or --undo")
		if c.duty != kv.DutyActive {
			t.Fatalf("a refused command has made the node %v", c.duty)
		}
		a.says(t, "drain 4 -o raw", exitOK, "drained")
		st, _ := c.Status(t.Context())
		said := strings.Join(advice.On(st, nil), "\n")
		for _, want := range []string{"kvcli drain 4 --undo", "kvcli decommission 3 --lost", "partitions --unhealthy"} {
			if !strings.Contains(said, want) {
				t.Errorf("the advice lacks %q: %s", want, said)
			}
		}
		c.node = func(n *kv.NodeReport, at time.Duration) error {
			if n.Left = []string{"no node has room"}; at > stallDefault+5*time.Second {
				n.Duty = kv.DutyActive
			}
			return nil
		}
		a.says(t, "decommission 4 --no-wait", exitOK, `"duty":"leaving"`, "no node has room")
		a.says(t, "decommission 4", exitTimeout, "no progress for 30s: node 4: no node has room", "kvcli decommission 4 --undo")
		a.says(t, "decommission 4 --undo", exitOK, `"duty":"active"`)
		a.says(t, "decommission 4", exitConflict, "another client")
	})
}

func TestMoveReplica(t *testing.T) {
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		c.partitions = func(at time.Duration) []kv.PartitionInfo {
			if at > time.Minute {
				return []kv.PartitionInfo{partitionOn(10, 2, 4)}
			}
			p := partitionOn(10, 1, 2, 4)
			p.Descriptor.Replicas[2].Role = kv.RoleLearner
			return []kv.PartitionInfo{p}
		}
		a.says(t, "move-replica 10 1", exitUsage, "both nodes")
		a.says(t, "move-replica 11 1 4", exitNotFound, "partition 11")
		a.says(t, "move-replica 10 3 4", exitNotFound, "no replica on node 3")
		a.says(t, "move-replica 10 1 2", exitConflict, "already has a replica on node 2")
		a.says(t, "move-replica 10 1 3", exitUnavailable, "suspected")
		a.says(t, "move-replica 10 --from 1 --to 4", exitOK, "is moving to node 4", `{"partition":10,"from":1,"to":4}`)
	})
}

func TestFollowEvents(t *testing.T) {
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		ctx, interrupt := context.WithTimeout(t.Context(), time.Minute)
		defer interrupt()
		c.events = func(q kv.EventsQuery) ([]kv.Event, error) {
			switch {
			case q == kv.EventsQuery{Limit: 1}:
				return []kv.Event{{Seq: 3, Text: "at \x1b[2J"}}, nil
			case time.Since(c.began) < 20*time.Second:
				return nil, kv.Errorf(kv.Unavailable, "no leader")
			case q == kv.EventsQuery{After: 3}:
				return []kv.Event{{Seq: 6}, {Seq: 7}}, nil
			}
			return nil, nil
		}
		code := a.report(ctx, []string{"events", "-f", "--limit", "1", "-o", "table"})
		if out := a.out.String(); code != exitInterrupted || strings.Count(out, "\n") != 4 || strings.Contains(out, "\x1b") {
			t.Errorf("exit code %d: %q", code, out)
		}
		if talk := a.err.String(); !strings.HasPrefix(talk, "waiting for the cluster: no leader\nevents 4 to 5 are no longer retained") {
			t.Error(talk)
		}
	})
}

func TestPartitionViews(t *testing.T) {
	withoutDetails, _ := newScriptedApp(t)
	withoutDetails.says(t, "partitions --unhealthy", exitUnavailable, "has not reported the load")
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		c.partitions = func(time.Duration) []kv.PartitionInfo {
			all := []kv.PartitionInfo{partitionOn(10), partitionOn(11), partitionOn(12)}
			all[0].Detail = &kv.PartitionDetail{Requests: 5, Reason: "node 2 was full"}
			all[1].Detail = &kv.PartitionDetail{Requests: 900, Skew: kv.SkewHotKey, SkewKey: kv.MakeKey(1, []byte("visits"))}
			all[2].Bytes, all[2].Detail.Trouble = 1000, "no leader"
			return all
		}
		for flags, want := range map[string]string{"--hot": "11 10 ", "--big --limit 2": "12 10 ", "--unhealthy": "12 "} {
			got := ""
			for line := range strings.Lines(a.must(t, strings.Fields("partitions -o raw "+flags)...)) {
				got += line[:2] + " "
			}
			if got != want {
				t.Errorf("%s lists %s, want %s", flags, got, want)
			}
		}
		a.says(t, "partitions --hot -o table", exitOK, "hot key  visits")
		a.says(t, "partitions --why -o table", exitOK, "node 2 was full")
		a.says(t, "locate k --keyspace default", exitOK, `"reason":"node 2 was full"`)
	})
}

func TestCheckFindsPartitionsThatAreSplitOffMeanwhile(t *testing.T) {
	withChanging(t, func(t *testing.T, a *testApp, c *changing) {
		maps := 0
		c.partitions = func(time.Duration) []kv.PartitionInfo {
			maps++
			return []kv.PartitionInfo{partitionOn(10), partitionOn(11)}[:min(maps, 2)]
		}
		a.says(t, "check", exitOK, `"partition":10`, `"partition":11`)
	})
}
