package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// TestLogWaitMax checks that the log retained for a follower is limited by the size of the data and
// by the free space, and that the limit is lower for an unreachable follower.
func TestLogWaitMax(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		about      string
		data, room int64
		catchesUp  bool
		want       int64
	}{
		{"little data", mb, 0, true, 40 * mb},
		{"much data", 1000 * mb, 0, true, 2000 * mb}, // of two loops
		{"much data, away", 1000 * mb, 0, false, 40 * mb},
		{"little room", 1000 * mb, 100 * mb, true, 100 * mb},
		{"no room", 1000 * mb, 1, false, 1},
	} {
		n := &Node{loop: loop{cfg: Config{LogKeepBytes: 10 * mb}, id: Identity{Loops: 2}}}
		n.assemble()
		n.maintenance.log.data, n.maintenance.log.room = c.data, c.room
		if got := n.maintenance.log.waitMax(c.catchesUp); got != c.want {
			t.Errorf("%s: %d MiB, want %d", c.about, got/mb, c.want/mb)
		}
	}
}

// TestLogWaitsForAnAbsentFollower checks that entries are retained while a follower lacks them,
// until there is no room for them.
func TestLogWaitsForAnAbsentFollower(t *testing.T) {
	w, top := hashed(t, 1)
	d := top.Partitions[0].Descriptor
	leader, term := w.leads(d.Partition)
	away, n := (leader+1)%3, w.nodes[leader]
	view := n.loop.replicas[d.Partition].group.View()
	before := view.LastIndex()
	for i := range 100 {
		w.nextID++
		write := kv.Write{Kind: kv.WritePut, Key: kv.MakeHashKey(d.Keyspace, 0, fmt.Append(nil, i)), Value: make([]byte, 1000)}
		n.Request(w.now, w.nextID, &kv.Request{Partition: d.Partition, Commit: &kv.Commit{ID: txid(uint64(w.nextID)), Term: term, AsOf: n.Observed(), Writes: []kv.Write{write}}}, nil)
		w.without(away, 20*time.Millisecond)
	}
	w.flush(leader)
	if first := view.FirstIndex(); first > before+1 || view.LastIndex() < before+50 {
		t.Errorf("the log has the entries %d to %d, the follower that is away those up to %d", first, view.LastIndex(), before)
	}
	n.LogGrew(w.now, n.maintenance.log.newest+1)
	n.LogRoom(w.now, 1)
	w.flush(leader)
	if first := view.FirstIndex(); first < before+50 {
		t.Errorf("without room the log still begins at %d, the follower that is away has it up to %d", first, before)
	}
}

// TestNewestEntriesStay checks that every replica retains the entries in the newest two segments,
// and discards them once they are older, even without another engine flush.
func TestNewestEntriesStay(t *testing.T) {
	w, top := hashed(t, 1)
	d := top.Partitions[0].Descriptor
	leader, _ := w.leads(d.Partition)
	first := w.nodes[leader].loop.replicas[d.Partition].group.View().LastIndex() + 1
	for range 20 {
		w.put(leader, top, 0)
		w.run(20 * time.Millisecond)
	}
	for i, n := range w.nodes {
		view, log := n.loop.replicas[d.Partition].group.View(), &n.maintenance.log
		has := func(about string, want bool) {
			t.Helper()
			if (view.FirstIndex() <= first) != want {
				t.Errorf("%s: node %d, of which %d leads, has the entries %d to %d; those from %d on were written", about, i+1, leader+1, view.FirstIndex(), view.LastIndex(), first)
			}
		}
		w.flush(i)
		has("in the newest segment", true)
		n.LogGrew(w.now, log.newest+1)
		w.flush(i)
		has("in the one before", true)
		n.LogGrew(w.now, log.newest+segmentsKept)
		w.run(1100 * time.Millisecond)
		has("in an old one", false)
	}
}

// TestIdleLogIsShort checks that a restart reads only the newest segments once writes have stopped,
// although replicas retain more than a checkpoint rewrites.
func TestIdleLogIsShort(t *testing.T) {
	w, top := hashed(t, 1)
	d := top.Partitions[0].Descriptor
	leader, term := w.leads(d.Partition)
	for i := range 60 { // 6 segments
		write := kv.Write{Kind: kv.WritePut, Key: kv.MakeHashKey(d.Keyspace, 0, fmt.Append(nil, i)), Value: make([]byte, 100<<10)}
		r := w.ask(leader, &kv.Request{Partition: d.Partition, Commit: &kv.Commit{ID: txid(uint64(1000 + i)), Term: term, AsOf: w.nodes[leader].Observed(), Writes: []kv.Write{write}}})
		if r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	for i := range w.nodes {
		w.flush(i)
	}
	w.run(3 * time.Second)
	for i, n := range w.nodes {
		log, view := &n.maintenance.log, n.loop.replicas[d.Partition].group.View()
		if log.newest < 5 || log.oldest()+segmentsKept < log.newest || view.LiveBytes() < checkpointBytesMax {
			t.Errorf("node %d needs the segments %d to %d, with %d bytes of the partition", i+1, log.oldest(), log.newest, view.LiveBytes())
		}
	}
}

// TestQuietPartitionKeepsItsLog has other partitions fill the log while a node is away. The leader
// and the follower keep the few entries that it has missed, until it counts as dead. So does a new
// leader, which has never heard from it.
func TestQuietPartitionKeepsItsLog(t *testing.T) {
	t.Run("same leader", func(t *testing.T) { quietPartitionKeepsItsLog(t, false) })
	t.Run("new leader", func(t *testing.T) { quietPartitionKeepsItsLog(t, true) })
}

func quietPartitionKeepsItsLog(t *testing.T, newLeader bool) {
	w, top := hashed(t, 1)
	d := top.Partitions[0].Descriptor
	leader, term := w.leads(d.Partition)
	away, n := (leader+1)%3, w.nodes[leader]
	write := func(bytes int) {
		w.nextID++
		put := kv.Write{Kind: kv.WritePut, Key: kv.MakeHashKey(d.Keyspace, 0, fmt.Append(nil, bytes)), Value: make([]byte, bytes)}
		n.Request(w.now, w.nextID, &kv.Request{Partition: d.Partition, Commit: &kv.Commit{ID: txid(uint64(w.nextID)), Term: term, AsOf: n.Observed(), Writes: []kv.Write{put}}}, nil)
	}
	fillLog := func(i int) {
		w.nodes[i].LogGrew(w.now, w.nodes[i].maintenance.log.newest+100)
		w.flush(i)
	}
	write(800 << 10)
	w.run(time.Second)
	for i := range w.nodes {
		fillLog(i)
	}
	missed := n.loop.replicas[d.Partition].group.View().LastIndex() + 1
	w.without(away, 4*time.Second)
	write(100 << 10)
	if newLeader {
		w.without(away, time.Second)
		next := w.nodes[(leader+2)%3].loop.replicas[d.Partition].group
		if err := n.loop.replicas[d.Partition].group.Transfer(next.Replica()); err != nil {
			t.Fatal(err)
		}
		if w.without(away, 3*time.Second); !next.Leads() {
			t.Fatal("the leadership has not moved")
		}
	}
	for _, deadAfter := range []time.Duration{time.Hour, time.Second} {
		w.without(away, 2*time.Second)
		for _, i := range []int{leader, (leader + 2) % 3} {
			w.nodes[i].loop.cfg.Core.DeadAfter = deadAfter
			fillLog(i)
			if first := w.nodes[i].loop.replicas[d.Partition].group.View().FirstIndex(); first <= missed != (deadAfter == time.Hour) {
				t.Errorf("with nodes dead after %v, the log of node %d begins at %d; entry %d was missed", deadAfter, i+1, first, missed)
			}
		}
	}
}
