package advice

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/transport/linkmap"
	"github.com/kvd-db/kvd/kv"
)

func TestAdviceSparesRunningNodes(t *testing.T) {
	status := func(third kv.Liveness) *kv.Status {
		st := &kv.Status{CoreLeader: 1, Version: kv.VersionFloor, Partitions: kv.PartitionCounts{Total: 2, Unavailable: 1}}
		for i, l := range []kv.Liveness{kv.NodeLive, kv.NodeLive, third} {
			st.Nodes = append(st.Nodes, kv.NodeReport{Info: kv.NodeInfo{ID: kv.NodeID(i + 1)}, Liveness: l})
		}
		return st
	}
	outage := status(kv.NodeSuspected)
	outage.CoreLeader, outage.Nodes[1].Liveness = 0, kv.NodeDead
	for name, c := range map[string]struct {
		status  *kv.Status
		links   linkmap.Map
		want    string
		drastic bool
	}{
		"no node reaches it":      {status(kv.NodeDead), linkmap.Map{1: {{Node: 3}}, 2: {{Node: 3}}}, "decommission 3 --lost", true},
		"another node reaches it": {status(kv.NodeDead), linkmap.Map{1: {{Node: 3}}, 2: {{Node: 3, Reached: true}}}, "node 3 is reachable from node 2", false},
		"the client reaches it":   {status(kv.NodeSuspected), linkmap.Map{1: {{Node: 3}}, 3: {{Node: 1}}}, "node 3 responds to this client", false},
		"all nodes are live":      {status(kv.NodeLive), nil, "partitions --unhealthy", false},
		"no leader, but all run":  {&kv.Status{Stale: true, Partitions: kv.PartitionCounts{Total: 2, Unknown: 2}}, nil, "repair any broken links", false},
		"two nodes are stopped":   {outage, nil, "start nodes 2, 3, or repair", true},
		"a majority is gone":      {&kv.Status{Stale: true, Partitions: kv.PartitionCounts{Total: 2, Unavailable: 2}}, nil, "kvd recover", true},
	} {
		got := strings.Join(On(c.status, c.links), "\n")
		drastic := strings.Contains(got, "kvd recover") || strings.Contains(got, "--lost") || strings.Contains(got, "start node")
		if !strings.Contains(got, c.want) || drastic != c.drastic {
			t.Errorf("%s: the advice is:\n%s", name, got)
		}
	}
}
