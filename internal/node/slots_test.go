package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/resource/overload"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
	"github.com/kvd-db/kvd/partition/view"
)

// TestSlotsAreShared lets one keyspace after another take all the slots that it can get.
func TestSlotsAreShared(t *testing.T) {
	s := newSlots(64)
	for keyspace, want := range []int{32, 16, 8} {
		x := slot{keyspace: kv.KeyspaceID(keyspace)}
		for s.fits(x, 1) {
			s.take(x)
		}
		if s.held[x] != want {
			t.Fatalf("keyspace %d got %d slots, want %d", keyspace, s.held[x], want)
		}
	}
	if x := (slot{priority: partition.Finishing}); !s.fits(x, 32) || s.fits(x, 33) {
		t.Fatal("new work has changed the share of the requests that finish commits")
	}
}

// crowded is a cluster whose leader of partition p has few slots, and a lock on key that no outcome
// query can remove, because its anchor does not exist.
type crowded struct {
	*followed
	node   *Node
	number uint64
}

// crowdedSlots is the number of slots that one keyspace gets in crowded.
const crowdedSlots = 4

func newCrowded(t testing.TB) *crowded {
	c := &crowded{followed: newFollowed(t)}
	c.node = c.nodes[c.leader]
	c.node.remote.inbound.slots.limit = 2 * crowdedSlots
	c.node.remote.outbound.slots.limit = 2 * crowdedSlots
	c.node.remote.outbound.learn(900, 9)
	c.receive(c.prepare(1))
	c.runInside(50 * time.Millisecond)
	return c
}

func (c *crowded) prepare(id uint64) *kv.Request {
	a := kv.Attempt{ID: txid(id), Term: 1, AsOf: 1, Age: kv.Age{byte(id)}, Partition: 900, Anchor: c.key}
	return &kv.Request{Partition: c.p, Prepare: &kv.Prepare{Attempt: a, Writes: []kv.Write{c.write(c.key, "v")}}}
}

// receive passes the leader a request from node 9, and returns the immediate error for it, if any.
func (c *crowded) receive(q *kv.Request) *kv.Error {
	c.number++
	c.node.Receive(c.now, 9, Message{RemoteRequest: &RemoteRequest{Number: c.number, Request: q}})
	for _, s := range c.node.loop.out.Sends {
		if r := s.Message.RemoteResponse; r != nil && s.To == 9 && r.Number == c.number {
			return r.Err
		}
	}
	return nil
}

// Shows H10.
func TestFinishingHasItsOwnSlots(t *testing.T) { finishingHasItsOwnSlots(t) }

func finishingHasItsOwnSlots(t testing.TB) {
	c := newCrowded(t)
	for id := range uint64(crowdedSlots + 1) {
		if err := c.receive(c.prepare(2 + id)); (err != nil) != (id == crowdedSlots) {
			t.Fatalf("waiting Prepare %d got the error %v", id, err)
		}
	}
	if err := c.receive(&kv.Request{Partition: c.p, Resolve: &kv.Resolve{ID: txid(1)}}); err != nil {
		t.Fatalf("the Resolve that they wait for got the error %v", err)
	}
	c.runInside(100 * time.Millisecond)
	if n := len(c.node.remote.inbound.open); n != crowdedSlots-1 {
		t.Fatalf("%d requests wait after the lock was released, want %d", n, crowdedSlots-1)
	}
}

// Shows H11.
func TestKeyspacesHaveTheirOwnSlots(t *testing.T) { keyspacesHaveTheirOwnSlots(t) }

func keyspacesHaveTheirOwnSlots(t testing.TB) {
	c := newCrowded(t)
	for id := range uint64(2 * crowdedSlots) {
		c.receive(c.prepare(2 + id))
	}
	ofCore := slotFor(c.node.loop.replicas[kv.SystemPartition], c.prepare(2))
	if !c.node.remote.inbound.slots.fits(ofCore, 1) {
		t.Fatal("one keyspace has left no slot for another")
	}
}

// Shows H12.
func TestResendsShareASlot(t *testing.T) { resendsShareASlot(t) }

func resendsShareASlot(t testing.TB) {
	c := newCrowded(t)
	for range 2 * crowdedSlots {
		if err := c.receive(c.prepare(2)); err != nil {
			t.Fatalf("a resend got the error %v", err)
		}
	}
	in := &c.node.remote.inbound
	if len(in.open) != 1 {
		t.Fatalf("one Prepare holds %d slots", len(in.open))
	}
	// A copy that the network has delayed must not take the response from the newest.
	newest := c.number
	c.node.Receive(c.now, 9, Message{RemoteRequest: &RemoteRequest{Number: newest - 1, Request: c.prepare(2)}})
	for _, id := range in.steps {
		if got := in.open[id].number; got != newest {
			t.Fatalf("the response would go to request %d, want %d", got, newest)
		}
	}
	c.receive(&kv.Request{Partition: c.p, Resolve: &kv.Resolve{ID: txid(1)}})
	c.runInside(100 * time.Millisecond)
	if n := len(in.open) + len(in.steps) + len(in.slots.held); n != 0 {
		t.Fatalf("%d entries are left after all responses", n)
	}
}

// Shows H11.
func TestCommitsNeedSlotsToBegin(t *testing.T) { commitsNeedSlotsToBegin(t) }

func commitsNeedSlotsToBegin(t testing.TB) {
	c := newCrowded(t)
	commit := func(id uint64) *kv.Error {
		c.nextID++
		c.node.Request(c.now, c.nextID, &kv.Request{Partition: c.p, Commit: &kv.Commit{
			ID: txid(id), Term: c.term, AsOf: c.node.Observed(), Writes: []kv.Write{c.write(c.key.Next(), "v")},
			Parts: []kv.Part{{Partition: 900, Writes: []kv.Write{c.write(c.anchorKey, "v")}}},
		}}, nil)
		c.turn(c.leader)
		return c.replies[c.nextID].Err
	}
	for id := range uint64(crowdedSlots/2 + 1) {
		if err := commit(10 + id); (err != nil) != (id == crowdedSlots/2) || err != nil && err.Kind != kv.Unavailable {
			t.Fatalf("commit %d got the error %v", id, err)
		}
	}
	if err := commit(10); err != nil {
		t.Fatalf("the duplicate of a running commit got the error %v", err)
	}
}

// TestTimestampsPassWaitingReads checks that the oracle's confirmations do not share the limit of
// reads.
func TestTimestampsPassWaitingReads(t *testing.T) {
	f := newFollowed(t)
	i, _ := f.leads(kv.SystemPartition)
	reads, r := &f.nodes[i].reads.leader, f.nodes[i].loop.replicas[kv.SystemPartition]
	reads.unconfirmed[unconfirmedRead] += unconfirmedMax
	f.nextID++
	reads.confirmLeadership(r, unconfirmed{task: &view.Task{Request: f.nextID}})
	confirmed := false
	reads.confirmLeadership(r, unconfirmed{then: func(err *kv.Error) { confirmed = err == nil }})
	f.run(100 * time.Millisecond)
	if err := f.replies[f.nextID].Err; !confirmed || kv.KindOf(err) != kv.Unavailable {
		t.Errorf("the batch is confirmed: %v; the read beyond the limit got the error %v", confirmed, err)
	}
}

// TestHotKeyHoldsBackNoOtherKey passes the refusal for a key's full queue to a client's budgets, both as
// a commit gets it and as the coordinator of a refused Prepare passes it on.
func TestHotKeyHoldsBackNoOtherKey(t *testing.T) {
	const waiters = 4
	f := newTrioWith(t, func(c *Config) { c.Partition.WaitersPerKeyMax = waiters }).followed()
	n := f.nodes[f.leader]
	commit := func(key kv.Key, parts ...kv.Part) *kv.Request {
		f.nextID++
		q := &kv.Request{Partition: f.p, Commit: &kv.Commit{
			ID: txid(uint64(f.nextID)), Term: f.term, AsOf: n.Observed(), Writes: []kv.Write{f.write(key, "v")}, Parts: parts,
		}}
		n.Request(f.now, f.nextID, q, nil)
		return q
	}
	check := func(q *kv.Request, refusal *kv.Error) {
		t.Helper()
		if refusal == nil || refusal.Kind != kv.Unavailable || refusal.RetryAfter == 0 {
			t.Fatalf("the refusal is %+v", refusal)
		}
		var budgets overload.Budgets
		budgets.Settle(f.now, 1, q, overload.Wait{}, refusal)
		other := *q
		other.Commit = &kv.Commit{Writes: []kv.Write{f.write(f.key.Next().Next(), "v")}, Parts: q.Commit.Parts}
		if err := budgets.Take(f.now, 1, &other, time.Second, false); err != nil {
			t.Errorf("after %q, a write of another key gets %q", refusal, err)
		}
	}
	var last *kv.Request
	for range waiters + 1 {
		last = commit(f.key)
	}
	f.turn(f.leader)
	full := f.replies[f.nextID].Err
	check(last, full)

	n.remote.outbound.learn(900, 9)
	last = commit(f.key.Next(), kv.Part{Partition: 900, Writes: []kv.Write{f.write(f.anchorKey, "v")}})
	id := f.nextID
	f.runInside(50 * time.Millisecond)
	prepare := n.remote.outbound.seq
	commit(f.key.Next()) // waits for its lock, so that it gives way (rule H13)
	f.runInside(10 * time.Millisecond)
	n.Receive(f.now, 9, Message{RemoteResponse: &RemoteResponse{Number: prepare, Err: full}})
	f.runInside(50 * time.Millisecond)
	check(last, f.replies[id].Err)
}
