package node

import (
	"slices"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// TestFarOracle checks that a node extends its retry timeout for a distant oracle. Otherwise it
// would keep abandoning the batches in flight, and never get a timestamp.
func TestFarOracle(t *testing.T) {
	f := newFollowed(t)
	f.lose = func(m *Message) bool { return m.TimestampGrant != nil }
	n := f.nodes[f.leader]
	oracle := n.core.locator.leader()
	asked := map[uint64]kv.Instant{}
	const away = kv.Instant(500 * time.Millisecond) // round trip
	granted, timestamp := 0, n.Observed()+1000
	n.Request(f.now, 77, &kv.Request{Partition: f.p, Commit: &kv.Commit{
		ID: txid(77), Term: f.term, AsOf: n.Observed(), Writes: []kv.Write{f.write(f.key, "v")},
	}}, nil)
	f.turn(f.leader)
	for range 200 {
		if _, done := f.replies[77]; done {
			break
		}
		for _, a := range n.timestamps.batches {
			if _, known := asked[a.seq]; !known {
				asked[a.seq] = f.now
			}
		}
		f.run(10 * time.Millisecond)
		for seq, at := range asked {
			if f.now-at == away {
				n.timestamps.receive(oracle, &core.TimestampGrant{Seq: seq, First: timestamp, Count: 1 << 10})
				timestamp += 1 << 10
				granted++
				f.turn(f.leader)
			}
		}
	}
	if r, done := f.replies[77]; !done || r.Err != nil {
		t.Fatalf("no commit after %d responses of the oracle: %v", granted, r.Err)
	}
}

// TestOracleRetryTimeout checks that the retry timeout doubles up to a limit while no response
// arrives, and follows the round-trip time again afterwards.
func TestOracleRetryTimeout(t *testing.T) {
	f := newFollowed(t)
	n := f.nodes[f.leader]
	d := &n.timestamps
	for range 10 {
		d.batches = []timestampBatch{{seq: 1 << 40, at: n.loop.now, requests: []timestampRequest{{}}}}
		n.loop.now += 2 * timestampTimeoutMax
		if d.tick(); len(d.batches) != 0 {
			t.Fatal("it still waits")
		}
	}
	if d.retryTimeout != timestampTimeoutMax {
		t.Errorf("it waits for %s at last, want %s", time.Duration(d.retryTimeout), time.Duration(timestampTimeoutMax))
	}
	d.batches = []timestampBatch{{seq: 1 << 40, at: n.loop.now, requests: []timestampRequest{{}}}}
	n.loop.now += kv.Instant(200 * time.Millisecond)
	d.receive(n.core.locator.leader(), &core.TimestampGrant{Seq: 1 << 40, First: n.Observed() + 1, Count: 1})
	if n.Answered() == 0 {
		t.Error("the oracle has responded, and the node does not say so")
	}
	if want := kv.Instant(400 * time.Millisecond); d.retryTimeout != want {
		t.Errorf("the retry timeout is %s after a round trip of 200 ms, want %s", time.Duration(d.retryTimeout), time.Duration(want))
	}
}

// TestClientTimestamps checks that a client gets a timestamp that was requested after its own
// request had arrived, and only from the core's leader.
//
// Shows D13.
func TestClientTimestamps(t *testing.T) { clientTimestampsAreFresh(t) }

func clientTimestampsAreFresh(t testing.TB) {
	f := newFollowed(t)
	leader := f.nodes[f.leader].core.locator.leader()
	oracle := slices.IndexFunc(f.nodes[:], func(n *Node) bool { return n.loop.id.Node == leader })
	n, other := f.nodes[oracle], (oracle+1)%len(f.nodes)
	f.nodes[other].Request(f.now, 70, kv.TimestampRequest(), nil)
	f.turn(other)
	if r := f.replies[70]; r.Err == nil || r.Err.Kind != kv.NotLeader || r.Err.Leader != leader {
		t.Errorf("another node responded %+v", r)
	}

	f.lose = func(m *Message) bool { return m.TimestampGrant != nil }
	for id := RequestID(71); id <= 73; id++ {
		n.Request(f.now, id, kv.TimestampRequest(), nil)
		f.turn(oracle)
	}
	n.Cancel(f.now, 73, kv.SystemPartition)
	if r, ok := f.replies[71]; ok {
		t.Fatalf("a request got a response without a response from the oracle: %+v", r)
	}
	ts := n.Observed() + 1
	n.timestamps.receive(leader, &core.TimestampGrant{Seq: n.timestamps.batches[0].seq, First: ts, Count: 1})
	f.turn(oracle)
	if r := f.replies[71]; r.Response == nil || r.Response.Timestamp != ts {
		t.Errorf("the first request got %+v, want %v", r, ts)
	}
	if r, ok := f.replies[72]; ok {
		t.Errorf("the second request shared the timestamp of the first: %+v", r)
	}
	f.run(time.Second)
	if r := f.replies[72]; r.Err == nil || r.Err.Kind != kv.Unavailable {
		t.Errorf("without a response from the oracle, the second request got %+v", r)
	}
	if r, ok := f.replies[73]; ok {
		t.Errorf("a canceled request got %+v", r)
	}
}

// A new leader of the core keeps a limited number of timestamp requests until its oracle starts,
// and then grants them (L90).
func TestEarlyTimestampRequestsAreLimited(t *testing.T) {
	w := newTrio(t)
	w.run(4 * time.Second)
	old, _ := w.leads(kv.SystemPartition)
	const firstSeq = 1 << 40 // above those of the nodes' own requests
	sent, granted := false, 0
	w.lose = func(m *Message) bool {
		if m.TimestampGrant != nil && m.TimestampGrant.Seq >= firstSeq {
			granted++
			return true
		}
		for i, n := range w.nodes {
			if r := n.loop.replicas[kv.SystemPartition]; !sent && i != old && r.group.Leads() && !r.leading {
				sent = true
				follower := kv.NodeID(3 - old - i + 1)
				for seq := range uint64(core.TimestampWaitersMax + 10) {
					n.Receive(w.now, follower, Message{TimestampRequest: &core.TimestampRequest{Seq: firstSeq + seq, Count: 1}})
				}
			}
		}
		return false
	}
	w.without(old, 3*time.Second)
	if granted != core.TimestampWaitersMax {
		t.Errorf("%d early requests were served, want %d", granted, core.TimestampWaitersMax)
	}
}
