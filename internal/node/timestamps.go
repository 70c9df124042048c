package node

import (
	"slices"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
)

// timestampRequests batches this loop's timestamp requests to the oracle. A batch is sent as a
// core.TimestampRequest, and the oracle responds with a core.TimestampGrant.
//
// Invariants: a request is served only from a batch that was sent after the request was added (B1).
// Requests are served in the order in which they were added, so a partition's commands get
// ascending timestamps in the order in which the leader evaluated them (B7).
type timestampRequests struct {
	loop         *loop
	locator      *coreLocator
	closedSender *closedSender
	clients      *clientTimestamps
	waiting      []timestampRequest // timestamp requests that have not been sent yet
	batches      []timestampBatch   // batches in flight, oldest first
	seq          uint64             // last batch number; starts from the incarnation and is per loop
	sentAt       kv.Instant         // when the last batch was sent
	pause        time.Duration      // time to leave between batches, from the latest response (B6)
	// retryTimeout is how long a batch may go without a response before all batches are resent. It
	// is twice the latest round-trip time. 0 means timestampTimeoutMin.
	retryTimeout kv.Instant
	receivedAt   kv.Instant // when the latest response was processed; 0 if never
	oracle       kv.NodeID  // node that the last batch was sent to
}

// timestampRequest is the request for one timestamp. The zero value only advances the loop's
// observed timestamp.
type timestampRequest struct {
	rep     *replica
	term    kv.Term
	token   uint64
	closes  bool   // the timestamp is the next one to close, not one for a partition
	clients uint64 // if not 0, the timestamp is for the clients with this clientTimestamps token
}

// timestampBatch is a batch of requests that was sent to the oracle.
type timestampBatch struct {
	seq      uint64
	at       kv.Instant
	requests []timestampRequest
	response *core.TimestampGrant // the oracle's response, held until all older batches have theirs
	above    kv.Timestamp         // the last timestamp of the preceding batch, if the two were in flight together
}

const (
	timestampBatchesMax   = 8       // maximum number of batches in flight
	timestampsPerBatchMax = 1 << 16 // maximum number of timestamps per batch
	// These constants bound the retry timeout. The oracle may be distant, or its responses lost.
	timestampTimeoutMin = kv.Instant(150 * time.Millisecond)
	timestampTimeoutMax = kv.Instant(2 * time.Second)
	// timestampIdleEvery is how often an idle loop 0 requests a timestamp to track cluster time.
	timestampIdleEvery = kv.Instant(time.Second)
)

func (t *timestampRequests) add(r *replica, token uint64) {
	r.demand.timestamps.count++
	t.waiting = append(t.waiting, timestampRequest{rep: r, term: r.term, token: token})
}

// addRound requests the timestamp that closedSender will close in its next round.
func (t *timestampRequests) addRound() { t.waiting = append(t.waiting, timestampRequest{closes: true}) }

// requestCurrentTime requests a timestamp only to advance the loop's observed timestamp. It
// replaces any earlier such request.
func (t *timestampRequests) requestCurrentTime() {
	t.drop(func(w timestampRequest) bool { return w == timestampRequest{} })
	t.waiting = append(t.waiting, timestampRequest{})
}

func (t *timestampRequests) idle() bool { return len(t.waiting)+len(t.batches) == 0 }

// served reports whether the oracle responds, as far as this loop can tell. Loop 0 always can,
// because it requests a timestamp even when it is idle.
func (t *timestampRequests) served() bool {
	recently := t.receivedAt != 0 && t.loop.now-t.receivedAt < timestampIdleEvery*3/2
	return recently || t.loop.id.Loop != 0 && t.idle()
}

// distance returns the round trip to the oracle's node, or 0 if it is unknown. The latency of
// timestamps would not do, because it includes the oracle's confirmation.
func (t *timestampRequests) distance() time.Duration {
	trip, measured := t.loop.groups.RoundTrip(t.oracle)
	if t.receivedAt == 0 || !measured && t.oracle != t.loop.id.Node {
		return 0
	}
	return max(trip, 1)
}

// paused reports whether timestamp requests are waiting for the end of a pause between batches.
func (t *timestampRequests) paused() bool {
	return len(t.waiting) > 0 && t.loop.now < t.sentAt.Add(t.pause)
}

// forget drops a replica's pending timestamp requests when its leadership ends.
func (t *timestampRequests) forget(r *replica) {
	t.drop(func(w timestampRequest) bool { return w.rep == r })
}

// drop removes the matching timestamp requests. A batch in flight then receives more timestamps
// than it needs.
func (t *timestampRequests) drop(match func(timestampRequest) bool) {
	t.waiting = slices.DeleteFunc(t.waiting, match)
	for i := range t.batches {
		t.batches[i].requests = slices.DeleteFunc(t.batches[i].requests, match)
	}
}

// send sends the waiting requests to the oracle as a batch. It is called once per event-loop
// iteration.
func (t *timestampRequests) send() {
	// The new timestamp request also covers the clients of any earlier unsent one.
	if token := t.clients.due(); token != 0 {
		t.waiting = slices.DeleteFunc(t.waiting, func(w timestampRequest) bool { return w.clients != 0 })
		t.waiting = append(t.waiting, timestampRequest{clients: token})
	}
	for len(t.waiting) > 0 && len(t.batches) < timestampBatchesMax && !t.paused() {
		to := t.locator.leader()
		if to == 0 {
			return
		}
		t.oracle = to
		batch := t.waiting
		if len(batch) > timestampsPerBatchMax {
			batch = batch[:timestampsPerBatchMax:timestampsPerBatchMax]
		}
		t.waiting = t.waiting[len(batch):]
		t.seq++
		t.sentAt = t.loop.now
		t.batches = append(t.batches, timestampBatch{seq: t.seq, at: t.loop.now, requests: batch})
		count := uint32(len(batch))
		t.loop.send(to, Message{TimestampRequest: &core.TimestampRequest{
			Seq: t.seq, Count: count, Loop: t.loop.id.Loop,
			Epoch: t.epoch(to),
		}})
	}
}

// epoch returns the epoch under which this loop's replica of the core may be bound to the oracle, or 0.
// With it, a request confirms the oracle's leadership (L125).
func (t *timestampRequests) epoch(oracle kv.NodeID) uint64 {
	if !t.loop.owns(kv.SystemPartition) || t.loop.id.Version() < kv.VersionSafeDefaults {
		return 0
	}
	return t.loop.groups.Epoch(oracle)
}

// receive handles a response from the oracle and distributes timestamps in the order of the
// batches.
func (t *timestampRequests) receive(from kv.NodeID, resp *core.TimestampGrant) {
	t.locator.contacted(from)
	if resp.Loop != t.loop.id.Loop {
		return // meant for a loop that this node ran before it restarted with fewer
	}
	for i := range t.batches {
		if t.batches[i].seq == resp.Seq {
			t.batches[i].response = resp
			t.pause = resp.Pause
			took := t.loop.now - t.batches[i].at
			t.retryTimeout = min(max(2*took, timestampTimeoutMin), timestampTimeoutMax)
		}
	}
	for len(t.batches) > 0 && t.batches[0].response != nil {
		b := t.batches[0]
		// The oracle may have received the batches out of order, or have changed between them (B7).
		if b.response.First <= b.above || int(b.response.Count) < len(b.requests) {
			t.retry()
			return
		}
		t.batches = t.batches[1:]
		if len(t.batches) > 0 {
			t.batches[0].above = b.response.First + kv.Timestamp(b.response.Count) - 1
		}
		t.distribute(b)
	}
}

func (t *timestampRequests) distribute(b timestampBatch) {
	t.receivedAt = max(t.loop.now, 1)
	ts := b.response.First
	t.loop.drawn = ts
	t.loop.drawnAt = b.at
	t.loop.observe(ts + kv.Timestamp(b.response.Count) - 1)
	for _, w := range b.requests {
		if w.rep != nil && w.rep.leading && w.rep.term == w.term {
			w.rep.timestamped.DeliverTimestamp(w.token, ts)
		}
		if w.clients != 0 {
			t.clients.respond(w.clients, ts)
		}
		if w.closes {
			t.closedSender.timestampReceived(ts)
		}
		ts++
	}
}

// retry requeues all batches in flight. It cannot retry only some, because timestamp requests must
// be served in order.
func (t *timestampRequests) retry() {
	if len(t.batches) == 0 {
		return
	}
	var all []timestampRequest
	for _, b := range t.batches {
		all = append(all, b.requests...)
	}
	t.waiting = append(all, t.waiting...)
	t.batches = nil
	// The newest request for clients covers those of the older ones.
	t.drop(func(w timestampRequest) bool { return w.clients != 0 && w.clients != t.clients.requested })
}

func (t *timestampRequests) tick() {
	t.clients.tick()
	if t.loop.id.Loop == 0 && t.idle() && (t.loop.now-t.sentAt > timestampIdleEvery || t.loop.observed == 0) {
		t.requestCurrentTime()
	}
	retryTimeout := max(t.retryTimeout, timestampTimeoutMin.Add(t.loop.groups.Distance(t.oracle)))
	if len(t.batches) > 0 && t.loop.now-t.batches[0].at > retryTimeout {
		t.retryTimeout = min(2*retryTimeout, timestampTimeoutMax)
		t.retry()
	}
}

func (t *timestampRequests) gauges() []Gauge {
	pending, p := len(t.waiting), t.loop.cfg.Partition.WithDefaults()
	for _, b := range t.batches {
		pending += len(b.requests)
	}
	// The two extra requests are for requestCurrentTime and for a closed timestamp round. Each
	// batch, sent or not, may also have one for clients.
	limit := len(t.loop.groups.Groups())*timestampRequestsMax(p.RequestsMax) + 2 + timestampBatchesMax + 1
	idleBatches := int64(1)
	if t.loop.groups.Farthest() > 0 { // with a distant oracle, the batches of those two requests overlap
		idleBatches = 2
	}
	return []Gauge{
		{"pending timestamp requests", int64(pending), int64(limit), 2},
		{"timestamp batches in flight", int64(len(t.batches)), timestampBatchesMax, idleBatches},
	}
}
