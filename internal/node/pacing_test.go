package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// Shows B6.
func TestPacerHoldsTheRate(t *testing.T) {
	for _, loops := range []time.Duration{5, 100, 350} {
		var p oraclePacer
		var now kv.Instant
		rate := 0
		for now < kv.Instant(2*time.Second) {
			now = now.Add(max(p.next(now), 400*time.Microsecond) / loops)
			if now > kv.Instant(time.Second) {
				rate++
			}
		}
		if want := min(int(loops)*2500, oracleBatchRate); rate < want*95/100 || rate > want*105/100 || (p.pause == 0) != (want < oracleBatchRate) {
			t.Errorf("%d loops send %d batches per second with pauses of %v, want %d", loops, rate, p.pause, want)
		}
		if pause := p.next(now.Add(time.Minute)); pause != 0 {
			t.Errorf("an idle oracle asks for a pause of %v", pause)
		}
	}
}

// Shows B6, D13.
func TestBatchedTimestamps(t *testing.T) { batchedTimestampsAreFresh(t) }

func batchedTimestampsAreFresh(t testing.TB) {
	f := newFollowed(t)
	oracle := f.nodes[0].core.locator.leader()
	i := int(oracle) % len(f.nodes) // the next node
	n := f.nodes[i]
	f.lose = func(m *Message) bool { return m.TimestampGrant != nil }
	ask := func(id RequestID) {
		n.Request(f.now, id, kv.BatchedTimestampRequest(), nil)
		f.turn(i)
	}
	grant := func(ids ...RequestID) {
		if len(n.timestamps.batches) != 1 {
			t.Fatalf("%d batches are in flight for the requests %v, want 1", len(n.timestamps.batches), ids)
		}
		ts := n.Observed() + 1000
		n.timestamps.receive(oracle, &core.TimestampGrant{Seq: n.timestamps.batches[0].seq, First: ts, Count: 10, Pause: oraclePauseMax})
		f.turn(i)
		for _, id := range ids {
			if r := f.replies[id]; r.Response == nil || r.Response.Timestamp < ts || r.Response.Timestamp >= ts+10 {
				t.Fatalf("request %d got %+v, want a timestamp from the batch at %v", id, r, ts)
			}
		}
	}
	ask(71)
	grant(71)
	ask(72)
	ask(73)
	if len(n.timestamps.batches) != 0 || n.TickEvery() != pacingTick {
		t.Fatalf("during a pause, %d batches are in flight and ticks are %v apart", len(n.timestamps.batches), n.TickEvery())
	}
	f.now = f.now.Add(oraclePauseMax)
	f.turn(i)
	grant(72, 73)
}

// Shows B7.
func TestTimestampsAscend(t *testing.T) { timestampsAscend(t) }

// timestampsAscend lets the oracle serve two batches in the reverse order.
func timestampsAscend(t testing.TB) {
	f := newFollowed(t)
	oracle := f.nodes[0].core.locator.leader()
	i := int(oracle) % len(f.nodes) // the next node
	n := f.nodes[i]
	f.lose = func(m *Message) bool { return m.TimestampGrant != nil }
	for _, id := range []RequestID{71, 72} {
		n.Request(f.now, id, kv.BatchedTimestampRequest(), nil)
		f.turn(i)
	}
	if len(n.timestamps.batches) != 2 {
		t.Fatalf("%d batches are in flight, want 2", len(n.timestamps.batches))
	}
	grant := func(batch int, ts kv.Timestamp) {
		n.timestamps.receive(oracle, &core.TimestampGrant{Seq: n.timestamps.batches[batch].seq, First: ts, Count: 10})
		f.turn(i)
	}
	ts := n.Observed()
	grant(1, ts+100)
	grant(0, ts+200)
	if len(n.timestamps.batches) == 1 {
		grant(0, ts+300)
	}
	first, second := f.replies[71].Response, f.replies[72].Response
	if first == nil || second == nil || first.Timestamp >= second.Timestamp {
		t.Fatalf("the responses are %+v and %+v, want ascending timestamps", first, second)
	}
}

// The requests of clients that have long given up must not pile up while the oracle is unreachable.
func TestBatchedTimestampsStayBounded(t *testing.T) {
	f := newFollowed(t)
	i := int(f.nodes[0].core.locator.leader()) % len(f.nodes)
	n := f.nodes[i]
	f.lose = func(m *Message) bool { return m.TimestampGrant != nil }
	before := n.timestamps.gauges()[0].Now
	for id := range RequestID(50) {
		n.Request(f.now, 100+id, kv.BatchedTimestampRequest(), nil)
		f.turn(i)
		n.timestamps.retry()
		f.turn(i)
	}
	if added := n.timestamps.gauges()[0].Now - before; added != 1 {
		t.Errorf("%d timestamp requests are pending for clients, want 1", added)
	}
}
