package regions

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/test/harness/cluster"
)

// TestLongestRoundTrip puts every node and the clients as far apart as the default settings allow.
func TestLongestRoundTrip(t *testing.T) {
	t.Parallel()
	l := newLayout(t, "abcd", kv.RoundTripSupported)
	l.Secure(t)
	all, joiner := l.Nodes, l.Nodes[3]
	l.Nodes = all[:3]
	l.Restart(t)
	db := l.clientIn(t, 'e')
	l.Eventually(t, "the first put", func() error { return put(t, db, "before") })

	l.Nodes = all
	joiner.Launch(t)
	l.Eventually(t, "the shortest lease", func() error {
		lease, err := db.GrantLease(t.Context(), 2*time.Second)
		if err == nil {
			_ = lease.Revoke(t.Context()) // it would also expire
		}
		return err
	})
	joiner.WaitReady(t)
	l.Eventually(t, "a snapshot for the new node", func() error {
		_, data := l.leaders(t, db)
		d := data.Descriptor
		if r, ok := d.ReplicaOn(joiner.ID); ok && r.Role == kv.RoleVoter && len(d.Replicas) == 3 {
			return nil
		}
		follower := slices.IndexFunc(d.Replicas, func(r kv.Replica) bool { return r.Node != data.Leader })
		err := db.Admin().ChangeReplicas(t.Context(), d.Partition, joiner.ID, d.Replicas[follower].Node)
		return errors.Join(err, fmt.Errorf("the replicas were %v", d.Replicas))
	})
	if !strings.Contains(joiner.Log(), "received a snapshot") {
		t.Error("the new node has a replica, but received no snapshot")
	}
	l.Eventually(t, "kvcli shows the round trips", func() error { return l.showsRoundTrips(t, kv.RoundTripSupported) })

	core, _ := l.leaders(t, db)
	l.node(core.Leader).Kill(t)
	l.Eventually(t, "a put after the failover", func() error { return put(t, db, "after") })
	if got := l.MustCLI(t, "get", "before"); !strings.Contains(got, "value of before") {
		t.Errorf("kvcli read %q", got)
	}
}

// showsRoundTrips checks that kvcli nodes gives each node a round trip of at least d to a majority.
func (l *layout) showsRoundTrips(t *testing.T, d time.Duration) error {
	r := l.CLI(t, "nodes", "-o", "json")
	var rows []struct {
		Majority float64 `json:"rtt_majority_ms"`
	}
	if err := json.Unmarshal([]byte(r.Stdout), &rows); err != nil || len(rows) != len(l.Nodes) {
		return errors.New(r.String())
	}
	for _, row := range rows {
		if row.Majority < float64(d.Milliseconds()) {
			return errors.New(r.String())
		}
	}
	return nil
}

func TestAdviceBeyondTheLongestRoundTrip(t *testing.T) {
	t.Parallel()
	l := newLayout(t, "aab", 500*time.Millisecond)
	l.Restart(t)
	db := l.clientIn(t, 'a')
	l.Eventually(t, "the advice", func() error {
		s, err := db.Admin().Status(t.Context())
		want := fmt.Sprintf("its round trip to node %d takes", l.Nodes[2].ID)
		if err == nil && !slices.ContainsFunc(s.Advice, func(a string) bool { return strings.Contains(a, want) }) {
			err = fmt.Errorf("the advice is %q", s.Advice)
		}
		return err
	})
}

// TestStaleReadWithoutTheCore reads at a follower whose other nodes hang. A read that waited for the
// core's leader would warn that it has timed out.
func TestStaleReadWithoutTheCore(t *testing.T) {
	t.Parallel()
	l := newLayout(t, "abc", 0)
	l.Restart(t)
	db := l.clientIn(t, 'a')
	l.Eventually(t, "a put", func() error { return put(t, db, "k") })
	core, data := l.leaders(t, db)
	follower := l.Nodes[slices.IndexFunc(l.Nodes, func(n *cluster.Node) bool { return n.ID != core.Leader && n.ID != data.Leader })]
	l.Entrance = follower.Address
	read := func() error {
		if r := l.CLI(t, "get", "k", "--max-stale", "1m"); r.Code != 0 || r.Stderr != "" || !strings.Contains(r.Stdout, "value of k") {
			return errors.New(r.String())
		}
		return nil
	}
	written, err := db.Get(t.Context(), []byte("k"))
	noError(t, "a get", err)
	// A read that succeeds would not show this, because the follower may have sent it on to the leader.
	l.Eventually(t, "the follower can serve the value", func() error {
		s, err := db.Admin().NodeStatus(t.Context(), follower.ID)
		if err == nil && !slices.ContainsFunc(s.Replicas, func(r kv.ReplicaStatus) bool {
			return r.Partition == data.Descriptor.Partition && r.Closed >= written.Version
		}) {
			err = fmt.Errorf("its replicas are %+v", s.Replicas)
		}
		return err
	})
	l.Eventually(t, "a stale read", read)
	for _, n := range l.Nodes {
		if n != follower {
			n.Pause(t)
		}
	}
	noError(t, "a stale read without the core", read())
}
