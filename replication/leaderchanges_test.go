package replication

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestLeaderChangesSayWhy checks that a node reports the reasons for all leaderships won and lost
// in one line.
func TestLeaderChangesSayWhy(t *testing.T) {
	w := newWorld(t, 3)
	const partitions = 30
	for p := range kv.PartitionID(partitions) {
		w.open(p+1, 3)
	}
	said := map[kv.NodeID][]string{}
	run := func(d time.Duration) {
		for end := w.now.Add(d); w.now < end; {
			w.run(50 * time.Millisecond)
			for _, m := range w.nodes {
				if s := m.set.LeaderChanges(); s != "" {
					said[m.id] = append(said[m.id], s)
				}
			}
		}
	}
	run(4 * time.Second)
	old := w.leader(1)
	if got := strings.Join(said[old.id], "\n"); !strings.Contains(got, "there was no leader") {
		t.Errorf("after the start: %q", got)
	}
	clear(said)
	to := w.nodes[old.id%3]
	old.set.Group(1).Transfer(kv.ReplicaID(to.id))
	run(2 * time.Second)
	if got := strings.Join(said[old.id], "\n"); got != "lost 1 (partition 1): transferred leadership to node "+string('0'+rune(to.id)) {
		t.Errorf("the old leader reports %q", got)
	}
	if got := strings.Join(said[to.id], "\n"); got != "won 1 (partition 1): node "+string('0'+rune(old.id))+" transferred leadership" {
		t.Errorf("the new leader reports %q", got)
	}
	clear(said)
	to.paused = true
	run(3 * time.Second)
	for _, m := range w.nodes {
		if got := said[m.id]; m != to && (len(got) != 1 || !strings.Contains(got[0], "sent no heartbeat for 600ms")) {
			t.Errorf("node %d says, after another one has stopped, %q", m.id, got)
		}
	}
}
