package links

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// story is a series of faults on one cluster under load. A link that fails again soon takes longer
// to return, so the faults of a story affect different links where they can.
type story struct {
	*site
	*load
	t *testing.T
}

func begin(t *testing.T, o setup) *story {
	t.Parallel()
	s := launch(t, o).connect(t)
	x := &story{site: s, load: startLoad(t, s, rates{puts: 4, transfers: 2}), t: t}
	x.awaitService(t)
	return x
}

// fault runs a subtest, and repairs the network after it. A failure ends the story.
func (x *story) fault(name string, f func(t *testing.T)) {
	x.t.Helper()
	if !x.t.Run(name, func(t *testing.T) {
		f(t)
		x.repair(t)
	}) {
		x.t.FailNow()
	}
}

// masked checks that the links are relayed, and that every kind of request succeeds at every node.
func (x *story) masked(t *testing.T, links ...link) {
	t.Helper()
	x.awaitRelays(t, links...)
	x.awaitService(t)
	x.awaitForwarding(t)
	if !x.asEtcd {
		x.awaitConsoles(t, links[0])
	}
}

func TestThreeNodes(t *testing.T) {
	x := begin(t, setup{nodes: 3, etcdPort: true})
	n := x.leaderFirst(t)
	x.fault("the leader cannot reach one node, which then restarts", func(t *testing.T) {
		checkLogs := x.watchLogs()
		x.FilterBetween(t, n[0], n[1], cluster.DropPackets)
		x.masked(t, between(n[0], n[1])...)
		checkLogs(t)
		n[1].Kill(t)
		n[1].Restart(t)
		x.masked(t, between(n[0], n[1])...)
		x.await(t, "the node is ready", func() error { _, err := x.admin(n[1], "/readyz"); return err })
	})
	n = x.leaderFirst(t)
	x.fault("the other two cannot reach each other", func(t *testing.T) {
		x.FilterBetween(t, n[1], n[2], cluster.DropPackets)
		x.masked(t, between(n[1], n[2])...)
		x.awaitStatus(t, fmt.Sprintf("node %d is the only relay", n[0].ID))
	})
	x.verify(t)
}

func TestWithoutRelay(t *testing.T) {
	x := begin(t, setup{nodes: 3, etcdPort: true})
	x.isolated = true
	n := x.leaderFirst(t)
	x.fault("the leader cannot reach any node, and then no node can", func(t *testing.T) {
		checkLogs := x.watchLogs()
		x.FilterBetween(t, n[0], n[1], cluster.DropPackets)
		x.FilterBetween(t, n[0], n[2], cluster.DropPackets)
		x.awaitStatus(t, fmt.Sprintf(`links between node %d and nodes \d, \d are broken, and no node relays`, n[0].ID),
			fmt.Sprintf("node %d responds to this client", n[0].ID))
		x.awaitService(t, n[0])
		checkLogs(t)
		checkLogs = x.watchLogs()
		x.FilterBetween(t, n[1], n[2], cluster.DropPackets)
		x.awaitStatus(t, "its nodes are running, but some cannot reach each other", "repair any broken links")
		checkLogs(t)
	})
	x.fault("a dead node has no broken links, but the others may", func(t *testing.T) {
		n[0].Kill(t)
		x.awaitStatus(t, fmt.Sprintf("decommission %d --lost", n[0].ID))
		if r, err := x.status(t); err != nil || strings.Contains(fmt.Sprint(r.Unhealthy), "broken") {
			t.Errorf("the status is %+v: %v", r, err)
		}
		x.FilterBetween(t, n[1], n[2], cluster.DropPackets)
		x.awaitStatus(t, fmt.Sprintf("link between node %d and node %d is broken, and no node relays", min(n[1].ID, n[2].ID), max(n[1].ID, n[2].ID)))
		n[0].Restart(t)
		x.awaitRelays(t, between(n[1], n[2])...)
		x.awaitService(t)
	})
	x.verify(t)
}

func TestOneWayWithTLS(t *testing.T) {
	x := begin(t, setup{nodes: 3, tls: true})
	n := x.leaderFirst(t)
	x.fault("packets are dropped in one direction", func(t *testing.T) {
		x.Filter(t, n[0], n[1], cluster.DropPackets)
		x.masked(t, between(n[0], n[1])...)
	})
	x.fault("a firewall rejects connections", func(t *testing.T) {
		checkLogs := x.watchLogs()
		x.Filter(t, n[2], n[0], cluster.RejectConnections)
		x.masked(t, link{n[2], n[0]})
		checkLogs(t)
	})
	x.fault("a firewall drops connections, and then three do in a cycle", func(t *testing.T) {
		x.Filter(t, n[0], n[2], cluster.DropConnections)
		x.masked(t, link{n[0], n[2]})
		x.Filter(t, n[2], n[1], cluster.DropConnections)
		x.Filter(t, n[1], n[0], cluster.DropConnections)
		x.masked(t, link{n[0], n[2]}, link{n[2], n[1]}, link{n[1], n[0]})
	})
	x.verify(t)
}

func TestPoorLinks(t *testing.T) {
	x := begin(t, setup{nodes: 3, etcdPort: true})
	n := x.leaderFirst(t)
	x.fault("large packets are dropped", func(t *testing.T) {
		x.FilterBetween(t, n[0], n[1], cluster.DropLarger(1200))
		x.masked(t, link{n[0], n[1]})
	})
	x.fault("a link flaps", func(t *testing.T) {
		checkLogs := x.watchLogs()
		for range 5 {
			x.RemoveFilters(t)
			time.Sleep(1500 * time.Millisecond)
			x.FilterBetween(t, n[1], n[2], cluster.DropPackets)
			time.Sleep(1500 * time.Millisecond)
		}
		x.masked(t, between(n[1], n[2])...)
		checkLogs(t)
	})
	x.fault("a link loses packets", func(t *testing.T) {
		checkLogs := x.watchLogs()
		x.FilterBetween(t, n[0], n[2], cluster.DropShare(40))
		x.masked(t, between(n[0], n[2])...)
		checkLogs(t)
	})
	x.verify(t)
}

func TestEtcdWithPeerCertificates(t *testing.T) {
	x := begin(t, setup{nodes: 3, asEtcd: true, tls: true})
	n := x.leaderFirst(t)
	x.fault("the leader cannot reach one member, which then restarts", func(t *testing.T) {
		checkLogs := x.watchLogs()
		x.FilterBetween(t, n[0], n[1], cluster.DropPackets)
		x.masked(t, between(n[0], n[1])...)
		checkLogs(t)
		n[1].Kill(t)
		n[1].Restart(t)
		x.masked(t, between(n[0], n[1])...)
	})
	x.fault("the other two cannot reach each other", func(t *testing.T) {
		x.FilterBetween(t, n[1], n[2], cluster.DropPackets)
		x.masked(t, between(n[1], n[2])...)
	})
	x.verify(t)
}

func TestFiveNodes(t *testing.T) {
	x := begin(t, setup{nodes: 5})
	n := x.leaderFirst(t)
	x.fault("the leader cannot reach two nodes, and relays fail", func(t *testing.T) {
		links := slices.Concat(between(n[0], n[1]), between(n[0], n[2]))
		x.FilterBetween(t, n[0], n[1], cluster.DropPackets)
		x.FilterBetween(t, n[0], n[2], cluster.DropPackets)
		x.masked(t, links...)
		x.sendSnapshot(t, n[0], n[1:3])

		relay := x.awaitOtherRelay(t, links[0], nil)
		x.frozen = relay
		relay.Pause(t)
		next := x.awaitOtherRelay(t, links[0], relay)
		x.awaitService(t, relay)
		relay.Continue(t)
		x.WaitHealthy(t)
		x.frozen = nil

		next.Kill(t)
		x.awaitOtherRelay(t, links[0], next)
		x.awaitService(t, next)
		next.Restart(t)
		x.WaitHealthy(t)
	})
	x.verify(t)
}

// awaitOtherRelay returns the relay of a link, once it has one that is not the given node.
func (x *story) awaitOtherRelay(t *testing.T, l link, not *cluster.Node) (relay *cluster.Node) {
	t.Helper()
	x.await(t, "another relay", func() (err error) {
		relay, err = x.relay(l)
		if err == nil && relay == not {
			return fmt.Errorf("node %d is still the relay", not.ID)
		}
		return err
	})
	return relay
}

// sendSnapshot makes a node lead one of its partitions, and moves a replica to one of the targets.
func (x *story) sendSnapshot(t *testing.T, sender *cluster.Node, targets []*cluster.Node) {
	t.Helper()
	const sent = `kvd_snapshots_total{direction="sent"}`
	x.await(t, "a replica is built from a snapshot", func() error {
		all, err := x.Partitions(t)
		for _, p := range all {
			var holders []kv.NodeID
			for _, r := range p.Replicas {
				holders = append(holders, r.Node)
			}
			i := slices.IndexFunc(targets, func(n *cluster.Node) bool { return !slices.Contains(holders, n.ID) })
			if p.Keyspace != keyspace || i < 0 || !slices.Contains(holders, sender.ID) {
				continue
			}
			x.MoveLeader(t, fmt.Sprint(p.ID), sender)
			before, err := x.metric(sender, sent)
			check(t, err)
			from := slices.DeleteFunc(holders, func(id kv.NodeID) bool { return id == sender.ID })[0]
			r := x.CLI(t, "move-replica", fmt.Sprint(p.ID), fmt.Sprint(from), fmt.Sprint(targets[i].ID))
			if after, err := x.metric(sender, sent); r.Code != 0 || after == before { // the balancer may have moved the leader
				return errors.Join(err, fmt.Errorf("the node has sent %v snapshots: %s", after-before, r))
			}
			return nil
		}
		return errors.Join(err, fmt.Errorf("no suitable partition among %v", all))
	})
	x.Check(t)
}

// The other nodes reach the mute one, but it can open no connection, so no leader hears from it.
func TestNodeThatIsReachedButNotHeard(t *testing.T) {
	x := begin(t, setup{nodes: 3})
	x.isolated = true
	n := x.leaderFirst(t)
	mute := n[2]
	x.fault("the node is not declared lost", func(t *testing.T) {
		for _, other := range n[:2] {
			x.Filter(t, mute, other, cluster.DropConnections)
		}
		x.awaitStatus(t, fmt.Sprintf("node %d is reachable from node.*, but the core's leader does not hear", mute.ID),
			fmt.Sprintf(`links from node %d to nodes \d, \d are broken, and no node relays`, mute.ID))
		if r := x.CLI(t, "decommission", fmt.Sprint(mute.ID), "--lost", "--yes"); r.Code == 0 || !strings.Contains(r.Stderr, "cannot be declared lost") {
			t.Fatal(r)
		}
	})
	x.verify(t)
}
