package node

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/core"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition"
)

// begin sends the leader a commit of one key. Its response arrives in replies.
func (f *followed) begin(key kv.Key, v string) RequestID {
	f.commits++
	f.nextID++
	n := f.nodes[f.leader]
	n.Request(f.now, f.nextID, &kv.Request{Partition: f.p, Commit: &kv.Commit{
		ID: txid(f.commits), Term: f.term, AsOf: n.Observed(), Writes: []kv.Write{f.write(key, v)},
	}}, nil)
	return f.nextID
}

// grantAll responds to every batch in flight with 1000 more timestamps than it requested. It
// returns the first and the last timestamp.
func (f *followed) grantAll() (first, last kv.Timestamp) {
	f.t.Helper()
	n := f.nodes[f.leader]
	if len(n.timestamps.batches) == 0 {
		f.t.Fatal("no request was sent to the oracle")
	}
	first = n.Observed() + 1000
	last = first - 1
	for _, a := range append([]timestampBatch(nil), n.timestamps.batches...) {
		g := &core.TimestampGrant{Seq: a.seq, First: last + 1, Count: uint32(len(a.requests)) + 1000}
		last += kv.Timestamp(g.Count)
		n.timestamps.receive(n.core.locator.leader(), g)
	}
	return first, last
}

// committed waits for a commit and returns its timestamp, or 0 if it has none.
func (f *followed) committed(id RequestID) kv.Timestamp {
	f.t.Helper()
	f.turn(f.leader)
	for f.deliver() {
	}
	r, ok := f.replies[id]
	if !ok {
		return 0
	}
	if r.Err != nil {
		f.t.Fatal(r.Err)
	}
	return r.Response.Timestamp
}

func noGrants(m *Message) bool { return m.TimestampGrant != nil }

// TestTimestampsComeFromALaterBatch checks that a timestamp request is not served from a batch that
// was already in flight, even if that batch has timestamps to spare.
//
// Shows B1.
func TestTimestampsComeFromALaterBatch(t *testing.T) { timestampsComeFromALaterBatch(t) }

func timestampsComeFromALaterBatch(t testing.TB) {
	f := newFollowed(t)
	f.lose = noGrants
	early := f.begin(f.key, "early")
	f.turn(f.leader)
	late := f.begin(f.key.Next(), "late")
	first, last := f.grantAll()
	if c := f.committed(early); c < first || c > last {
		t.Errorf("the first commit is at %d, not between %d and %d", c, first, last)
	}
	if c := f.committed(late); c != 0 {
		t.Fatalf("the second commit is at %d, from a batch between %d and %d that it was too late for", c, first, last)
	}
	next, _ := f.grantAll()
	if c := f.committed(late); c < next || next <= last {
		t.Errorf("the second commit is at %d, and the second batch begins at %d", c, next)
	}
}

// TestTimestampRequestsStayBounded ends and begins leaderships while the oracle does not respond.
func TestTimestampRequestsStayBounded(t *testing.T) { timestampRequestsStayBounded(t) }

func timestampRequestsStayBounded(t testing.TB) {
	f := newFollowed(t)
	f.lose = noGrants
	pending := func() Gauge { return f.nodes[f.leader].timestamps.gauges()[0] }
	for range 4 {
		before := pending().Now
		f.begin(f.key, "v")
		if f.turn(f.leader); pending().Now <= before {
			t.Fatal("the commit does not wait for a timestamp")
		}
		f.led(f.p, f.other)
		f.led(f.p, f.leader)
		_, f.term = f.leads(f.p)
	}
	if g := pending(); g.Now > g.Idle {
		t.Errorf("%d %s remain, want at most %d", g.Now, g.Name, g.Idle)
	}
}

// TestTimestampsOfAnEarlierIncarnation checks that the oracle's response to a request from before a
// restart is ignored.
//
// Shows B1.
func TestTimestampsOfAnEarlierIncarnation(t *testing.T) { timestampsOfAnEarlierIncarnation(t) }

func timestampsOfAnEarlierIncarnation(t testing.TB) {
	f := newFollowed(t)
	n := f.nodes[f.leader]
	earlier := n.Observed()
	f.lose = noGrants
	id := f.begin(f.key, "v")
	f.turn(f.leader)
	under := len(n.timestamps.batches)
	for seq := range uint64(10_000) {
		n.timestamps.receive(n.core.locator.leader(), &core.TimestampGrant{Seq: seq, First: earlier + 1, Count: 100})
	}
	if c := f.committed(id); c != 0 || len(n.timestamps.batches) != under {
		t.Errorf("a commit got timestamp %d from a response to an earlier incarnation; %d of %d requests are left", c, len(n.timestamps.batches), under)
	}
}

// TestServesWhatEarlierLeadersCommitted checks that a new leader serves nothing until it has
// committed an entry of its term, because it cannot know the commits of earlier leaders before
// then.
//
// Shows A6.
func TestServesWhatEarlierLeadersCommitted(t *testing.T) { servesWhatEarlierLeadersCommitted(t) }

func servesWhatEarlierLeadersCommitted(t testing.TB) {
	f := newFollowed(t)
	f.put("v")
	f.lose = func(m *Message) bool {
		x := m.Raft
		return x != nil && x.Partition == f.p && x.Message.GetType().String() == "MsgAppResp"
	}
	f.tell(f.leader, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: f.p, To: kv.NodeID(f.other + 1)}})
	n := f.nodes[f.other]
	r := n.loop.replicas[f.p]
	for range 100 {
		if r.group.Leads() {
			break
		}
		f.run(10 * time.Millisecond)
	}
	if !r.group.Leads() || r.group.Serves() {
		t.Fatalf("the new leader leads: %t, and serves: %t", r.group.Leads(), r.group.Serves())
	}
	f.nextID++
	id := f.nextID
	n.Request(f.now, id, &kv.Request{Partition: f.p, Read: &kv.Read{Keys: []kv.Key{f.key}}}, nil)
	f.turn(f.other)
	f.run(100 * time.Millisecond)
	if _, leads := r.leader.(*partition.Partition).Leading(); leads {
		t.Error("the partition leads before its first entry is applied")
	}
	if r, ok := f.replies[id]; ok && r.Err == nil {
		t.Errorf("got a response too early: %+v", r.Response)
	}
	f.lose = nil
	f.run(time.Second)
	f.leader, f.term = f.leads(f.p)
	f.want(f.get(f.leader, kv.Read{}), "v")
}

// closes advances time until the leader has requested the next timestamp to close.
func (f *followed) closes() {
	f.t.Helper()
	for range 200 {
		if f.nodes[f.leader].closed.sender.requesting {
			return
		}
		f.run(10 * time.Millisecond)
	}
	f.t.Fatal("no round of closing has begun")
}

// toOther intercepts and returns the messages in flight from the leader to a follower.
func (f *followed) toOther() (all []Message) {
	f.t.Helper()
	for _, m := range f.mail {
		if m.from != f.leader || m.to != f.other {
			continue
		}
		msg, err := DecodeMessage(m.m)
		if err != nil {
			f.t.Fatal(err)
		}
		all = append(all, msg)
	}
	f.mail = nil
	return all
}

// closedAtOther delivers only the leader's Closed messages to a follower.
func (f *followed) closedAtOther() kv.Timestamp {
	n := f.nodes[f.other]
	for _, m := range f.toOther() {
		if m.Closed != nil {
			n.closed.receiver.receive(kv.NodeID(f.leader+1), m.Closed)
		}
	}
	return n.closed.receiver.closedOn(n.loop.replicas[f.p])
}

// TestClosedIndexCoversEarlierCommits checks that the published index covers a commit that
// requested its timestamp before the round, although that commit is not in the log yet when the
// timestamps arrive.
//
// Shows G1.
func TestClosedIndexCoversEarlierCommits(t *testing.T) { closedIndexCoversEarlierCommits(t) }

func closedIndexCoversEarlierCommits(t testing.TB) {
	f := newLeased(t)
	f.put("old")
	f.run(300 * time.Millisecond)
	f.lose = noGrants
	id := f.begin(f.key, "new")
	f.closes()
	g := f.nodes[f.leader].loop.replicas[f.p].group
	before := g.LastProposed()
	_, last := f.grantAll()
	f.turn(f.leader)
	if now := g.LastProposed(); now != before+1 {
		t.Fatalf("%d entries are proposed, want the commit's", now-before)
	}
	old := f.nodes[f.other].closed.receiver.closedOn(f.nodes[f.other].loop.replicas[f.p])
	if ts := f.closedAtOther(); ts != old {
		t.Errorf("closed at %d, it was at %d: the entry of the commit has not come", ts, old)
	}
	n := f.nodes[f.other]
	x := n.closed.receiver.partitions[f.p]
	if at := x.current(); at.index != before+1 || at.t <= old || at.t > last {
		t.Errorf("closed at %d with entry %d, want a timestamp between %d and %d with entry %d", at.t, at.index, old, last, before+1)
	}
	f.lose = nil
	f.run(time.Second)
	f.want(f.at(f.other, f.committed(id)), "new")
}

// TestClosedUnderTheLease checks that a disconnected leader publishes nothing when its timestamp
// arrives late, because another leader may have written below it by then.
//
// Shows G1, G3.
func TestClosedUnderTheLease(t *testing.T) { closedUnderTheLease(t) }

func closedUnderTheLease(t testing.TB) {
	f := newLeased(t)
	f.put("v")
	f.run(300 * time.Millisecond)
	f.lose = noGrants
	f.closes()
	n := f.nodes[f.leader]
	r := n.loop.replicas[f.p]
	old := f.closedAtOther()
	for range 200 {
		if _, ok := r.group.Guard(); !ok {
			break
		}
		f.alone(f.leader, 10*time.Millisecond)
	}
	if _, ok := r.group.Guard(); ok || !r.leading {
		t.Fatalf("the lease holds: %t; it leads: %t", ok, r.leading)
	}
	if first, _ := f.grantAll(); first <= old {
		t.Fatalf("timestamp %d was allocated, and %d was closed", first, old)
	}
	f.turn(f.leader)
	if n.closed.sender.requesting || n.closed.sender.t != 0 {
		t.Fatal("the round is not over")
	}
	if ts := f.closedAtOther(); ts != old {
		t.Errorf("closed at %d without a lease, it was at %d", ts, old)
	}
}

// without advances time while node i is down, and drops the messages that it has sent.
func (w *trio) without(i int, d time.Duration) {
	for end := w.now + kv.Instant(d); w.now < end; {
		w.now += kv.Instant(10 * time.Millisecond)
		for j, n := range w.nodes {
			if j != i {
				n.Tick(w.now, 1_700_000_000_000+int64(w.now)/1e6)
				w.turn(j)
			}
		}
		for len(w.mail) > 0 {
			var kept []mail
			for _, m := range w.mail {
				if m.from != i && m.to != i {
					kept = append(kept, m)
				}
			}
			w.mail = kept
			w.deliver()
		}
	}
}

// TestClosedWithALostIndex loses the entry at a published index together with its leader. The
// entries that replace it all have later timestamps, so a follower that has applied that index
// still reads the right data.
//
// Shows G4.
func TestClosedWithALostIndex(t *testing.T) {
	f := newLeased(t)
	f.put("old")
	f.run(300 * time.Millisecond)
	f.lose = noGrants
	f.begin(f.key, "lost")
	f.closes()
	f.grantAll()
	f.turn(f.leader)
	f.closedAtOther()
	n := f.nodes[f.other]
	at := n.closed.receiver.partitions[f.p].current()
	if at.index <= n.loop.replicas[f.p].group.Applied() {
		t.Fatalf("entry %d is applied already", at.index)
	}
	f.lose = nil
	gone := f.leader
	f.without(gone, 4*time.Second)
	for i := range f.nodes {
		if i != gone && f.nodes[i].loop.replicas[f.p].leading {
			f.leader, f.term = i, f.nodes[i].loop.replicas[f.p].term
		}
	}
	if f.leader == gone {
		t.Fatal("no node leads")
	}
	for range 3 {
		id := f.begin(f.key, "later")
		f.without(gone, time.Second)
		if r := f.replies[id]; r.Err != nil || r.Response == nil || r.Response.Timestamp <= at.t {
			t.Errorf("a later commit: %+v %v, want one above %d", r.Response, r.Err, at.t)
		}
	}
	if ts := n.closed.receiver.closedOn(n.loop.replicas[f.p]); ts < at.t {
		t.Fatalf("closed at %d, want %d at least", ts, at.t)
	}
	f.want(f.at(f.other, at.t), "old")
	f.want(f.at(f.leader, at.t), "old")
}

// TestReadsAreCheckedAfterwards checks that the result of a read is not returned if its lease has
// expired by the time the read completes.
//
// Shows D5.
func TestReadsAreCheckedAfterwards(t *testing.T) {
	f := newLeased(t)
	f.put("v")
	n := f.nodes[f.leader]
	guard, ok := n.loop.replicas[f.p].group.Guard()
	if !ok {
		t.Fatal("no lease")
	}
	n.Request(f.now, 900, &kv.Request{Partition: f.p, Read: &kv.Read{Keys: []kv.Key{f.key}}}, nil)
	reads := n.Flush(f.now).Reads
	if len(reads) != 1 || reads[0].Guard != guard {
		t.Fatalf("%d reads under %+v, want one under %+v", len(reads), reads, guard)
	}
	reads[0].Run(f.engines[f.leader])
	if r, ok := reads[0].Finish(guard.Until - 1); !ok || r.Err != nil || len(r.Response.Rows) != 1 {
		t.Errorf("under the lease: %t, %+v %v", ok, r.Response, r.Err)
	}
	if r, ok := reads[0].Finish(guard.Until); ok {
		t.Errorf("got a response when the lease had ended: %+v", r.Response)
	}
	f.tell(f.leader, &kv.AdminRequest{MoveLeader: &kv.MoveLeader{Partition: f.p, To: kv.NodeID(f.other + 1)}})
	f.run(time.Second)
	if r, ok := reads[0].Finish(guard.Until - 1); ok {
		t.Errorf("got a response in another term: %+v", r.Response)
	}
}

type stoppedClock kv.Instant

func (c stoppedClock) Now() kv.Instant { return kv.Instant(c) }

// TestLongReadsAreCheckedFirst checks that a read with a clock is not repeated if it outlasts its
// lease, and is not executed if the lease has expired in its queue (L17).
func TestLongReadsAreCheckedFirst(t *testing.T) {
	f := newLeased(t)
	f.put("v")
	n := f.nodes[f.leader]
	for id, inTime := range map[RequestID]bool{900: true, 901: false} {
		n.Request(f.now, id, &kv.Request{Partition: f.p, Read: &kv.Read{Keys: []kv.Key{f.key}}}, nil)
		reads := n.Flush(f.now).Reads
		x, began := reads[0], reads[0].Guard.Until
		if inTime {
			began--
		}
		x.Clock = stoppedClock(began)
		RunReads(f.engines[f.leader], reads, nil, nil)
		if r, ok := x.Finish(began.Add(time.Hour)); ok != inTime || (x.Result.Response != nil) != inTime || ok && len(r.Response.Rows) != 1 {
			t.Errorf("in time %t: got %t, %+v", inTime, ok, x.Result)
		}
		if !inTime {
			n.ReadDone(f.now, reads)
		}
	}
	if f.run(time.Second); f.replies[901].Response == nil || len(f.replies[901].Response.Rows) != 1 {
		t.Errorf("the late read was not started again: %+v", f.replies[901])
	}
}
