package node

import (
	"reflect"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvd-db/kvd/kv"
)

// hasCommitted commits an entry of the given size at a replica, without a proposal from this term's
// leader.
func (f *followed) hasCommitted(n *Node, bytes int, confs ...*raftpb.ConfState) {
	e := &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: new(uint64), Index: new(uint64), Data: make([]byte, bytes)}
	n.applies.committed(n.loop.replicas[f.p].group, []*raftpb.Entry{e}, confs, nil)
}

// handed takes the submitted applies, and returns their sizes and whether each is deferred.
func handed(n *Node) (bytes []int, deferred []bool) {
	for _, a := range n.loop.out.Applies {
		x := 0
		for _, e := range a.entries {
			x += len(e.GetData())
		}
		bytes, deferred = append(bytes, x), append(deferred, a.Deferred())
	}
	n.loop.out.Applies = nil
	return bytes, deferred
}

func wantHanded(t *testing.T, when string, n *Node, bytes []int, deferred []bool) {
	t.Helper()
	if b, l := handed(n); !reflect.DeepEqual(b, bytes) || !reflect.DeepEqual(l, deferred) {
		t.Errorf("%s: entries of %v bytes are handed out, deferred %v, want %v, %v", when, b, l, bytes, deferred)
	}
}

// TestFollowersDefer checks that a follower defers its applies unless it is far behind, and that an
// immediate apply also releases the earlier ones.
func TestFollowersDefer(t *testing.T) {
	f := newFollowed(t)
	n := f.nodes[f.other]
	r := n.loop.replicas[f.p]
	n.applies.releaseAll()
	handed(n)
	f.hasCommitted(n, 1)
	f.hasCommitted(n, 2)
	n.applies.tick()
	wantHanded(t, "at once", n, nil, nil)
	n.loop.now += deferredApplyMax
	n.applies.tick()
	wantHanded(t, "after a while", n, []int{1, 2}, []bool{true, true})
	n.applies.tick()
	wantHanded(t, "and once more", n, nil, nil)

	f.hasCommitted(n, 3)
	n.loop.now += deferredApplyMax - 1
	n.applies.tick()
	wantHanded(t, "the time begins anew", n, nil, nil)
	f.hasCommitted(n, 4, nil)
	wantHanded(t, "with a change of configuration", n, []int{3, 4}, []bool{false, false})

	f.hasCommitted(n, 5)
	n.applies.release(r)
	wantHanded(t, "when somebody waits", n, []int{5}, []bool{false})

	f.hasCommitted(n, 6)
	n.applies.add(&Apply{kind: applyDestroy, state: nil})
	wantHanded(t, "before a replica is destroyed", n, []int{6, 0}, []bool{true, false})

	f.hasCommitted(n, 7)
	f.hasCommitted(n, deferredBytesMax)
	wantHanded(t, "when it is much", n, []int{7, deferredBytesMax}, []bool{false, false})
	if len(r.applying.deferred) != 0 || len(n.applies.deferred.Items) != 0 {
		t.Errorf("%d of the replica are deferred, of all %d", len(r.applying.deferred), len(n.applies.deferred.Items))
	}
}

// TestDeferringKeepsReplicasApart checks that releasing one replica's applies does not release
// another's.
func TestDeferringKeepsReplicasApart(t *testing.T) {
	f := newFollowed(t)
	if f.other == f.anchorLeader {
		f.other = (f.other + 1) % 3 // the third node follows both partitions
	}
	n, other := f.nodes[f.other], *f
	other.p = f.anchor
	n.applies.releaseAll()
	handed(n)
	f.hasCommitted(n, 1)
	other.hasCommitted(n, 2)
	f.hasCommitted(n, 3)
	n.applies.release(n.loop.replicas[f.p])
	wantHanded(t, "of one", n, []int{1, 3}, []bool{false, false})
	n.loop.now += deferredApplyMax
	n.applies.tick()
	wantHanded(t, "of the other", n, []int{2}, []bool{true})
}

// TestLeadersDeferLocks checks that a Prepare is acknowledged, and its transaction committed,
// before they are applied. A read of a locked key does not wait for a tick. A single-partition
// commit is applied immediately, because it is likely to be read soon.
func TestLeadersDeferLocks(t *testing.T) {
	f := newFollowed(t)
	r := f.nodes[f.leader].loop.replicas[f.p]
	f.put("old")
	f.run(300 * time.Millisecond)
	was := r.group.Applied()
	c := f.ask(f.anchorLeader, &kv.Request{Partition: f.anchor, Commit: &kv.Commit{
		ID: txid(100), Term: f.anchorTerm, AsOf: f.nodes[f.anchorLeader].Observed(), Age: kv.Age{1},
		Writes: []kv.Write{f.write(f.anchorKey, "a")},
		Parts:  []kv.Part{{Partition: f.p, Writes: []kv.Write{f.write(f.key, "new")}}},
	}})
	if c.Err != nil || len(r.applying.deferred) == 0 || r.group.Applied() != was {
		t.Fatalf("committed with %v: %d applies are deferred, %d entries were applied", c.Err, len(r.applying.deferred), r.group.Applied()-was)
	}
	now := f.now
	f.want(f.get(f.leader, kv.Read{}), "new")
	if f.now != now || r.group.Applied() == was {
		t.Errorf("the read waited %v, %d entries were applied", f.now-now, r.group.Applied()-was)
	}
	f.run(300 * time.Millisecond)
	was, now = r.group.Applied(), f.now
	f.put("newer")
	if f.now != now || r.group.Applied() == was || len(r.applying.deferred) != 0 {
		t.Errorf("after a commit %d applies are deferred, %d entries were applied", len(r.applying.deferred), r.group.Applied()-was)
	}
}

// TestDeferringLeavesRoom checks that at most half of a small ApplyBytesMax is deferred.
func TestDeferringLeavesRoom(t *testing.T) {
	f := newFollowed(t)
	n := f.nodes[f.other]
	n.loop.cfg.Flow.ApplyBytesMax = 100
	n.applies.releaseAll()
	handed(n)
	f.hasCommitted(n, 50)
	wantHanded(t, "half of the bound", n, nil, nil)
	f.hasCommitted(n, 1)
	wantHanded(t, "more than half", n, []int{50, 1}, []bool{false, false})
}

// TestDeferringTicks checks that an idle node ticks at the short interval while it has deferred
// applies.
func TestDeferringTicks(t *testing.T) {
	f := newFollowed(t)
	f.run(20 * time.Second)
	n := f.nodes[f.other]
	quiet := n.TickEvery()
	f.hasCommitted(n, 1)
	if busy := n.TickEvery(); quiet <= tickEvery || busy != tickEvery {
		t.Errorf("it ticks every %v when it is quiet, every %v when something is deferred", quiet, busy)
	}
}
