package host

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestWhatAReplicaIsShortOf(t *testing.T) {
	type indices = map[kv.PartitionID]kv.LogIndex
	const p, node, leader = 7, 2, 4
	voter := kv.Replica{ID: 3, Node: node, Role: kv.RoleVoter}
	learner := kv.Replica{ID: 3, Node: node, Role: kv.RoleLearner}
	has := func(replica kv.ReplicaID, applied kv.LogIndex) []kv.ReplicaStatus {
		return []kv.ReplicaStatus{{Partition: p, Replica: replica, Applied: applied}}
	}
	for name, x := range map[string]struct {
		mine               kv.Replica
		own                []kv.ReplicaStatus
		commits, before    indices
		leaderless         time.Duration
		silent             bool // the leader is live, and gives no answer
		isNew, etcdLearner bool
		want               string
	}{
		"caught up":                     {mine: voter, own: has(3, 10), commits: indices{p: 10}},
		"has what the leader had":       {mine: voter, own: has(3, 10), commits: indices{p: 12}, before: indices{p: 10}},
		"behind at the first look":      {mine: voter, own: has(3, 10), commits: indices{p: 12}, want: "10 of 12"},
		"behind at the second look":     {mine: voter, own: has(3, 10), commits: indices{p: 12}, before: indices{p: 11}, want: "10 of 12"},
		"not made yet":                  {mine: voter, commits: indices{p: 12}, want: "not been created yet"},
		"an older replica":              {mine: voter, own: has(1, 12), commits: indices{p: 12}, want: "not been created yet"},
		"a learner":                     {mine: learner, own: has(3, 12), commits: indices{p: 12}, want: "receiving its initial data"},
		"no leader yet":                 {mine: voter, own: has(3, 12), want: "no leader"},
		"no leader, by others' fault":   {mine: voter, own: has(3, 12), leaderless: leaderlessWaitMax},
		"no leader who could make one":  {mine: voter, leaderless: leaderlessWaitMax},
		"new, empty and without leader": {mine: voter, own: has(3, 0), isNew: true, leaderless: leaderlessWaitMax, want: "no leader"},
		"new, full and without leader":  {mine: voter, own: has(3, 12), isNew: true, leaderless: leaderlessWaitMax},
		"an etcd learner with the data": {mine: learner, own: has(3, 12), etcdLearner: true, commits: indices{p: 12}},
		"an empty etcd learner":         {mine: learner, own: has(3, 0), etcdLearner: true, commits: indices{p: 12}, want: "0 of 12"},
		"a leader without an answer":    {mine: voter, own: has(3, 12), silent: true, leaderless: leaderlessWaitMax, want: "node 4, is unreachable"},
	} {
		l := &readinessCheck{settled: !x.isNew, learner: x.etcdLearner, commits: x.commits, leaderless: map[kv.PartitionID]time.Time{}, silent: map[kv.NodeID]bool{leader: x.silent}}
		if x.leaderless > 0 {
			l.leaderless[p] = time.Now().Add(-x.leaderless)
		}
		info := &kv.PartitionInfo{Descriptor: &kv.Descriptor{Partition: p, Replicas: []kv.Replica{x.mine}}, Leader: leader}
		got := l.replicaShortfall(info, &kv.NodeStatus{Info: kv.NodeInfo{ID: node}, Replicas: x.own}, x.before)
		if (got == "") != (x.want == "") || !strings.Contains(got, x.want) {
			t.Errorf("%s: it says %q, want %q", name, got, x.want)
		}
	}
}

func TestTheNextLookComesSoon(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{
		time.Millisecond:       readyCheckMax,
		200 * time.Millisecond: time.Second,
		time.Minute:            readyPauseMax,
	} {
		if got := untilNextCheck(readyCheckMax, took); got != want {
			t.Errorf("after a look of %v it pauses for %v, want %v", took, got, want)
		}
	}
}

// TestNotReadyBeforeItVotes: else the next node of a rolling restart hands its partitions to one that cannot lead yet.
func TestNotReadyBeforeItVotes(t *testing.T) {
	c := newCluster(t, 3)
	k, p := c.firstPartition()
	c.put(p, kv.MakeKey(k.ID, []byte("k")), "v")
	c.hosts[2].Drain(t.Context())
	c.stop(2)
	c.open(2, c.list[2])
	h := c.hosts[2]
	h.options.Admin = func(ctx context.Context, address string, q *kv.AdminRequest) (*kv.AdminResponse, error) {
		return c.hosts[slices.Index(c.list, address)].Admin(ctx, q)
	}
	c.start(2)
	r := eventually(t, "ready", func() (*running, error) { return h.running.Load(), h.Ready() })
	if now := r.clock.Now(); r.votesFrom == 0 || now < r.votesFrom {
		t.Errorf("it is ready at %v, and votes from %v on", time.Duration(now), time.Duration(r.votesFrom))
	}
}
