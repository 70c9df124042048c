package client

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// answerOf is that of a node of a cluster whose core is on nodes 1 to 3 of 4.
func answerOf(id kv.NodeID, age time.Duration, reaches ...kv.NodeID) nodeAnswer {
	core := &kv.Descriptor{Partition: kv.SystemPartition}
	t := &kv.Topology{ClusterID: 77, Stale: true, Age: age, Partitions: []kv.PartitionInfo{{Descriptor: core}}}
	n := &kv.NodeStatus{}
	for other := kv.NodeID(1); other <= 4; other++ {
		info := kv.NodeInfo{ID: other, Address: "db", Core: other <= 3}
		if t.Nodes = append(t.Nodes, info); info.Core {
			core.Replicas = append(core.Replicas, kv.Replica{Node: other, Role: kv.RoleVoter})
		}
		if other == id {
			n.Info = info
		} else {
			n.Peers = append(n.Peers, kv.PeerStatus{Node: other, Reached: slices.Contains(reaches, other)})
		}
	}
	return nodeAnswer{id: id, node: n, topology: t}
}

func TestOutageIsCertain(t *testing.T) {
	for name, c := range map[string]struct {
		answers []nodeAnswer
		certain bool
	}{
		"one voter is left":            {[]nodeAnswer{answerOf(1, 1, 4), answerOf(4, 1, 1)}, true},
		"no voter is left":             {[]nodeAnswer{answerOf(4, 1)}, true},
		"the voters are cut apart":     {[]nodeAnswer{answerOf(1, 1), answerOf(2, 1), answerOf(3, 1)}, true},
		"an election":                  {[]nodeAnswer{answerOf(1, 1, 2), answerOf(2, 1, 1)}, false},
		"the client reaches no voters": {[]nodeAnswer{answerOf(4, 1, 1, 2, 3)}, false},
	} {
		if got := newOutage(c.answers).certain(); got != c.certain {
			t.Errorf("%s: certain is %v", name, got)
		}
	}
}

func TestOutageStatus(t *testing.T) {
	voter, outsider := answerOf(1, time.Minute, 2, 4), answerOf(4, time.Minute-time.Second, 1)
	outsider.last = &kv.Status{Stale: true, Version: 9, Nodes: []kv.NodeReport{
		{Info: kv.NodeInfo{ID: 3}, Liveness: kv.NodeLive, Leaders: 5, Bytes: 100, Duty: kv.DutyDrained},
	}}
	x := newOutage([]nodeAnswer{outsider, voter, voter, {id: 3}})
	s := x.status()
	if !s.Stale || s.Age != time.Minute || s.Version != 9 || s.CoreLeader != 0 || s.ClusterID != 77 || len(x.Nodes) != 2 ||
		s.Partitions != (kv.PartitionCounts{Total: 1, Unknown: 1}) ||
		!slices.Contains(s.Unhealthy, "node 1 at db responds, and reaches nodes 2, 4, but not node 3") {
		t.Errorf("status: %+v", s)
	}
	if n := s.Nodes[1]; n.Liveness != kv.NodeLive || n.LastHeard != 0 {
		t.Errorf("a node that only another one reaches: %+v", n)
	}
	if n := s.Nodes[2]; n.Liveness != kv.NodeSuspected || n.LastHeard >= 0 || n.Leaders != 0 || n.Bytes != 100 || n.Duty != kv.DutyDrained {
		t.Errorf("a node that nobody reaches: %+v", n)
	}
	err := x.err()
	if !errors.Is(err, ErrUnavailable) || kv.KindOf(err) != kv.Unavailable ||
		!strings.Contains(err.Error(), "node 3 cannot be reached: start the stopped nodes") || !strings.Contains(err.Error(), "1m0s ago") {
		t.Errorf("error: %v", err)
	}
}
