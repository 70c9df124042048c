package node

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// hotPair is a cluster whose first node leads two partitions, each with a few keys.
type hotPair struct {
	*trio
	partitions [2]kv.PartitionID
	keys       [8]kv.Key // key i is in partition i%2
}

// newHotPair also submits a commit, which holds keys 0 and 1 until w.lose is cleared.
func newHotPair(t testing.TB) (_ *hotPair, holder RequestID) {
	w, top := hashed(t, 2)
	h := &hotPair{trio: w}
	for i := range h.keys {
		d := top.Partitions[i%2].Descriptor
		for n := 0; !d.Span.Contains(h.keys[i]); n++ {
			h.keys[i] = top.Keyspaces[0].FullKey(fmt.Append(nil, i, n))
		}
		h.partitions[i%2] = d.Partition
	}
	w.led(h.partitions[0], 0)
	w.led(h.partitions[1], 0)
	w.lose = noGrants
	return h, h.add(2)
}

func (h *hotPair) add(age uint64) RequestID { return h.addTo(0, 1, age) }

// addTo submits a commit that adds to two keys of different partitions. A lower age is older.
func (h *hotPair) addTo(anchor, other int, age uint64) RequestID {
	h.nextID++
	_, term := h.leads(h.partitions[anchor%2])
	write := func(i int) []kv.Write { return []kv.Write{{Kind: kv.WriteAdd, Key: h.keys[i], Delta: 1}} }
	q := &kv.Commit{
		ID: txid(uint64(h.nextID)), Term: term, AsOf: h.nodes[0].Observed(),
		Writes: write(anchor), Parts: []kv.Part{{Partition: h.partitions[other%2], Writes: write(other)}},
	}
	binary.BigEndian.PutUint64(q.Age[:], age)
	h.nodes[0].Request(h.now, h.nextID, &kv.Request{Partition: h.partitions[anchor%2], Commit: q, Trace: true})
	h.turn(0)
	return h.nextID
}

func (h *hotPair) wantWaiting(n int) {
	h.t.Helper()
	if got := len(h.nodes[0].requests.turns.waiting); got != n {
		h.t.Fatalf("%d commits wait for their turn, want %d", got, n)
	}
}

// finish lets all commits end, and checks that they leave nothing behind.
func (h *hotPair) finish() {
	h.t.Helper()
	h.lose = nil
	h.run(time.Second)
	if x := &h.nodes[0].requests.turns; len(x.keys)+len(x.open)+len(x.waiting)+len(x.running) > 0 {
		h.t.Fatalf("state is left: %+v", x)
	}
}

// Shows F9.
func TestTurnsAvoidConflicts(t *testing.T) { turnsAvoidConflicts(t) }

func turnsAvoidConflicts(t testing.TB) {
	h, _ := newHotPair(t)
	h.addTo(1, 2, 3) // an undecided participant holds the anchor's key
	h.wantWaiting(1)
	h.addTo(0, 3, 5) // queues for the anchor's key in its partition, and overtakes the last commit
	h.wantWaiting(1)
	h.addTo(0, 5, 4) // would wound the last commit
	h.wantWaiting(2)
	h.addTo(7, 2, 6) // the overtaken commit has reserved key 2
	h.wantWaiting(3)
	h.finish()
}

func TestTurnsGoByAge(t *testing.T) {
	h, holder := newHotPair(t)
	young, canceled, old := h.add(9), h.add(5), h.add(3)
	const wait = 100 * time.Millisecond
	h.run(wait)
	h.nodes[0].Cancel(h.now, canceled, h.partitions[0])
	h.wantWaiting(2)
	h.finish()
	var last kv.Timestamp
	for _, id := range []RequestID{holder, old, young} {
		r := h.replies[id]
		if r.Response == nil || r.Response.Timestamp <= last || id != holder && r.Response.Timing.LockWait < wait {
			t.Fatalf("request %d got %+v, %v after a commit at %v", id, r.Response, r.Err, last)
		}
		last = r.Response.Timestamp
	}
	if r, ran := h.replies[canceled]; ran {
		t.Errorf("the canceled commit got %+v", r)
	}
}

func TestTurnsEndBehindAStalledCommit(t *testing.T) {
	h, _ := newHotPair(t)
	h.add(2)
	h.run(time.Duration(turnStallMax) / 2)
	h.wantWaiting(1)
	h.run(time.Duration(turnStallMax))
	h.wantWaiting(0)
	h.finish()
}

func TestTurnsAreBoundedAndEndWithTheLeadership(t *testing.T) {
	h, holder := newHotPair(t)
	for range turnsMax + 10 {
		h.add(2)
	}
	h.wantWaiting(turnsMax - 1)
	last := h.nextID
	h.tell(0, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: h.partitions[0], To: 2}})
	h.run(100 * time.Millisecond)
	for id := holder; id <= last; id++ {
		if r := h.replies[id]; r.Err == nil || r.Err.Kind != kv.NotLeader {
			t.Fatalf("request %d got %+v, want a redirect", id, r)
		}
	}
	h.lose = nil
	h.run(10 * time.Second) // the participant queries the anchor about the abandoned locks
	h.finish()
}

func TestLargeCommitsTakeNoTurns(t *testing.T) {
	h, _ := newHotPair(t)
	for keys, want := range map[int]bool{turnKeysMax: true, turnKeysMax + 1: false} {
		q := &kv.Commit{Writes: make([]kv.Write, 1), Parts: []kv.Part{{Partition: h.partitions[1], Writes: make([]kv.Write, keys-1)}}}
		if got := h.nodes[0].requests.turns.orders(&kv.Request{Partition: h.partitions[0], Commit: q}); got != want {
			t.Errorf("a commit of %d keys takes turns: %t, want %t", keys, got, want)
		}
	}
}
