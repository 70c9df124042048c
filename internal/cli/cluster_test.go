package cli

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func TestKeyspaces(t *testing.T) {
	a := newAppAlone(t, "")
	a.must(t, "keyspace", "create", "r", "--scheme", "range", "--split-at", `"a,b",m`, "--split-at", "0xff", "--notation")
	a.must(t, "keyspace", "create", "h", "--scheme", "hash", "--partitions", "8")
	if got := a.must(t, "keyspace", "list", "-o", "raw"); got != "default\t1\trange\t1\tdefault\nr\t2\trange\t4\tdefault\nh\t3\thash\t8\tdefault\n" {
		t.Errorf("list: %q", got)
	}
	a.must(t, "keyspace", "create", "k", "--retention", "90m")
	a.must(t, "put", "brief", "v", "--ttl", "1h") // the keyspace of the expiry index is not listed
	a.must(t, "keyspace", "set", "r", "--retention", "10m")
	a.must(t, "keyspace", "set", "h", "--retention", "36h0m30s")
	if got := a.must(t, "keyspace", "list", "-o", "csv"); got != "name,id,scheme,partitions,retention\ndefault,1,range,1,default\nr,2,range,4,10m\nh,3,hash,8,36h0m30s\nk,4,range,1,1h30m\n" {
		t.Errorf("list: %q", got)
	}
	if got := a.must(t, "keyspace", "set", "r", "--retention", "default", "-o", "json"); !strings.Contains(got, `"retention": "default"`) {
		t.Errorf("set: %s", got)
	}
	a.must(t, "put", "k", "in r", "--keyspace", "r")
	if _, _, code := a.run("get", "k"); code != exitNotFound {
		t.Errorf("the key of another keyspace: exit code %d, want 3", code)
	}
	if got := a.must(t, "get", "k", "--keyspace", "r", "-o", "raw"); got != "in r\n" {
		t.Errorf("get in r: %q", got)
	}
	for _, c := range []struct {
		args string
		code int
	}{
		{"keyspace create r", exitConflict},
		{"keyspace create x --scheme bogus", exitUsage},
		{"keyspace create x --scheme revisioned --partitions 2", exitUsage},
		{"keyspace create x --scheme revisioned --split-at a", exitUsage},
		{"keyspace create x --scheme revisioned --retention 1h", exitUsage},
		{"keyspace create v --scheme revisioned", exitOK},
		{"bench run --keyspace v --duration 1s", exitUsage},
		{"txs", exitOK},
		{"keyspace create x --scheme hash --partitions 5000", exitUsage},
		{"keyspace create x --partitions 4", exitUsage},
		{"keyspace create x --scheme hash --split-at a", exitUsage},
		{"keyspace create x --retention 9m59s", exitUsage},
		{"keyspace create x --retention soon", exitUsage},
		{"keyspace set r", exitUsage},
		{"keyspace create x --retention 0", exitUsage},
		{"keyspace set r --retention 0s", exitUsage},
		{"keyspace set r --retention 1s", exitUsage},
		{"keyspace set r --retention 87601h", exitUsage},
		{"keyspace set none --retention 1h", exitNotFound},
		{"keyspace drop h", exitUsage},
		{"keyspace drop none --yes", exitNotFound},
		{"keyspace drop h --yes", exitOK},
		{"get k --keyspace h", exitNotFound},
	} {
		if _, talk, code := a.run(strings.Fields(c.args)...); code != c.code {
			t.Errorf("%s: exit code %d, want %d: %s", c.args, code, c.code, talk)
		}
	}
}

func TestDropAsksAPerson(t *testing.T) {
	for answer, code := range map[string]int{"default\n": exitOK, "defualt\n": exitUsage, "": exitUsage} {
		a := newAppAlone(t, answer)
		a.inTTY, a.errTTY = true, true
		if _, talk, got := a.run("keyspace", "drop", "default"); got != code || !strings.Contains(talk, "will be lost") {
			t.Errorf("the answer %q: exit code %d, want %d: %s", answer, got, code, talk)
		}
	}
}

func TestCluster(t *testing.T) {
	a, cluster := newScriptedApp(t)
	var status struct {
		ClusterID  string                                            `json:"cluster_id"`
		Nodes      struct{ Live, Suspected, Dead int }               `json:"nodes"`
		Partitions struct{ Total, Under, Unavailable, Unknown *int } `json:"partitions"`
		Unhealthy  []string                                          `json:"unhealthy"`
		Healthy    bool                                              `json:"healthy"`
		Held       json.RawMessage                                   `json:"held"`
		HeldUntil  json.RawMessage                                   `json:"held_until"`
	}
	out := a.must(t, "status", "-o", "json")
	if err := json.Unmarshal([]byte(out), &status); err != nil {
		t.Fatal(err)
	}
	if status.ClusterID != "77" || status.Nodes.Live != 2 || status.Nodes.Suspected != 1 || *status.Partitions.Total != 2 || !strings.Contains(out, `"under_replicated": 1`) || status.Healthy || len(status.Unhealthy) != 1 {
		t.Errorf("status: %s", out)
	}
	if string(status.Held) != `"1125899906842624"` || string(status.HeldUntil) != `"2251799813685248"` {
		t.Errorf("what is held: %s", out)
	}
	if !strings.Contains(out, `"version": 12`) || !strings.Contains(out, `"upgrade": "version 13 waits for node 3"`) {
		t.Errorf("versions: %s", out)
	}
	if got := a.must(t, "status", "-o", "table"); !strings.Contains(got, "nodes.live") || !strings.Contains(got, "partitions.under_replicated  1") {
		t.Errorf("status as a table:\n%s", got)
	}
	if got := a.must(t, "nodes", "-o", "csv"); !strings.Contains(got, "last_heard_ms") || !strings.Contains(got, "3,"+cluster.address+",suspected,3000,") {
		t.Errorf("nodes: %s", got)
	}
	if got := a.must(t, "nodes", "-o", "table"); !strings.Contains(got, "LAST HEARD") || !strings.Contains(got, "3s") {
		t.Errorf("nodes as a table:\n%s", got)
	}
	if got := newAppAlone(t, "").must(t, "keyspace", "create", "h", "--scheme", "hash"); !strings.Contains(got, `"partitions":16`) {
		t.Errorf("the default of partitions: %s", got)
	}
	if got := a.must(t, "partitions"); !strings.Contains(got, `"garbage":5`) || strings.Count(got, "\n") != 2 || !strings.Contains(got, `"start":"bucket 0"`) || !strings.Contains(got, `"replicas":[{"node":1,"role":"voter"}`) {
		t.Errorf("partitions: %s", got)
	}
	if got := a.must(t, "partitions"); !strings.Contains(got, `"closed_age_ms":200,"closed":[{"node":1,"age_ms":0},{"node":2,"age_ms":200},{"node":3,"age_ms":null}]`) {
		t.Errorf("partitions, how far behind: %s", got)
	}
	if got := a.must(t, "partitions", "-o", "table"); !strings.Contains(got, "CLOSED AGE") || !strings.Contains(got, "200ms       1=0s 2=200ms 3=\n") {
		t.Errorf("partitions as a table:\n%s", got)
	}
	for _, unresponsive := range []string{"status", "node-status"} {
		cluster.fail = func(call string, _ kv.PartitionID) error {
			if call == unresponsive {
				return kv.Errorf(kv.Unavailable, "it does not answer")
			}
			return nil
		}
		if got := a.must(t, "partitions"); !strings.Contains(got, `"closed_age_ms":null,"closed":[{"node":1,"age_ms":null}`) {
			t.Errorf("partitions when %s fails: %s", unresponsive, got)
		}
	}
	cluster.fail = nil
	a.says(t, "status --strict", exitError, "not healthy: node 3")
	if got := a.must(t, "partitions", "--keyspace", "users"); strings.Count(got, "\n") != 1 {
		t.Errorf("partitions of h: %s", got)
	}
	if _, _, code := a.run("partitions", "--keyspace", "none"); code != exitNotFound {
		t.Errorf("partitions of no keyspace: exit code %d", code)
	}
	if got := a.must(t, "locate", "k", "--keyspace", "default"); !strings.Contains(got, `"partition":10,"leader":1,"leader_address":"`+cluster.address) {
		t.Errorf("locate: %s", got)
	}
	if got := a.must(t, "locate", "k", "--keyspace", "users", "-o", "raw"); got != "11\n" {
		t.Errorf("locate in h: %q", got)
	}
	a.must(t, "move-leader", "10", "--to", "2")
	if m := cluster.moves; len(m) != 1 || m[0] != (kv.MoveLeader{Partition: 10, To: 2}) {
		t.Errorf("moves: %+v", m)
	}
	if _, _, code := a.run("move-leader", "x"); code != exitUsage {
		t.Errorf("move-leader x: exit code %d", code)
	}
}

// staleReports answers as package client does while the core has no leader.
type staleReports struct{ clusterAdmin }

var errStale = kv.Errorf(kv.Unavailable, "the cluster's core has no leader")

func (s staleReports) Status(ctx context.Context) (*kv.Status, error) {
	st, err := s.clusterAdmin.Status(ctx)
	if err != nil {
		return nil, err
	}
	st.Stale, st.Age, st.CoreLeader, st.Unhealthy, st.Nodes[2].LastHeard = true, 90*time.Second, 0, nil, -1
	return st, errStale
}

func (s staleReports) Placement(ctx context.Context, keyspace string) (*kv.Topology, error) {
	t, err := s.clusterAdmin.Placement(ctx, keyspace)
	if err != nil {
		return nil, err
	}
	t.Stale, t.Age = true, 90*time.Second
	return t, errStale
}

// TestWithoutALeader: status, nodes and partitions mark a stale answer, and end with exit code 5.
func TestWithoutALeader(t *testing.T) {
	a, cluster := newScriptedApp(t)
	a.adminOf = func(*client.Client) clusterAdmin { return staleReports{cluster} }
	const marked = `"stale":true,"stale_age_ms":90000`
	for command, says := range map[string][]string{
		"status -o json":                {`"cluster_id": "77"`, `"healthy": false`, `"core_leader": 0`, `"stale": true`, `"stale_age_ms": 90000`},
		"status -o table":               {"stale", "1m30s"},
		"nodes":                         {`"liveness":"suspected","last_heard_ms":null`, marked},
		"nodes -o table":                {"1m30s"},
		"partitions":                    {`"id":10,"keyspace":"default"`, `"leader":1`, marked},
		"partitions --big -o table":     {"1m30s"},
		"partitions --keyspace default": {`"id":10,"keyspace":"default"`},
	} {
		out, talk, code := a.run(strings.Fields(command)...)
		if code != exitUnavailable || !strings.Contains(talk, "the cluster's core has no leader") {
			t.Errorf("%s: exit code %d, %s", command, code, talk)
		}
		for _, w := range says {
			if !strings.Contains(out, w) {
				t.Errorf("%s does not say %s:\n%s", command, w, out)
			}
		}
	}
	cluster.fail = func(string, kv.PartitionID) error { return kv.Errorf(kv.Unavailable, "nobody answers") }
	if out, talk, code := a.run("status"); code != exitUnavailable || out != "" || !strings.Contains(talk, "nobody answers") {
		t.Errorf("without any node: exit code %d, %s%s", code, out, talk)
	}
}

func TestCheck(t *testing.T) {
	digest := func(n kv.NodeID, hash uint64) kv.ReplicaDigest {
		return kv.ReplicaDigest{Node: n, Hash: hash, Keys: 2, Versions: 3}
	}
	a, cluster := newScriptedApp(t)
	cluster.checks = map[kv.PartitionID]*kv.CheckAnswer{}
	if got := a.must(t, "check"); strings.Count(got, `"equal":true`) != 2 {
		t.Errorf("check: %s", got)
	}
	for name, c := range map[string]struct {
		digests []kv.ReplicaDigest
		says    string
	}{
		"a silent node":     {[]kv.ReplicaDigest{digest(1, 5), {Node: 2, Missing: true}, digest(3, 5)}, "partition 10: node 2 did not respond: only the replicas on nodes 1, 3 were compared"},
		"a replica too few": {[]kv.ReplicaDigest{digest(1, 5), digest(3, 5)}, "partition 10 has 2 replicas but should have 3: only the replicas on nodes 1, 3 were compared"},
	} {
		cluster.checks[10] = &kv.CheckAnswer{Partition: 10, Index: 7, Equal: true, Digests: c.digests}
		if out, talk, code := a.run("check"); code != exitUnavailable || !strings.Contains(talk, c.says) || !strings.Contains(out, `"partition":10,"index":7,"equal":null,`) {
			t.Errorf("%s: %d, %s%s", name, code, out, talk)
		}
	}
	cluster.checks[11] = &kv.CheckAnswer{Partition: 11, Index: 9, Digests: []kv.ReplicaDigest{digest(1, 5), digest(2, 5), digest(3, 6)}}
	out, talk, code := a.run("check")
	if code != exitError || !strings.Contains(talk, "partition 11 differs at index 9: node 1") || !strings.Contains(talk, "node 3") {
		t.Errorf("a difference: %d, %s", code, talk)
	}
	if strings.Count(out, "\n") != 2 {
		t.Errorf("the partitions that were checked are not printed: %s", out)
	}
}

func TestDropOfInternalKeyspaceNamesItsEffect(t *testing.T) {
	for name, effect := range map[string]string{kv.KeyspaceExpiry: "never expire", kv.KeyspaceLeases: "locks end", kv.KeyspaceRequests: "applied twice"} {
		if _, talk, code := newTestApp("").run("keyspace", "drop", name); code == 0 || !strings.Contains(talk, effect) {
			t.Errorf("%s: exit code %d: %s", name, code, talk)
		}
	}
}
