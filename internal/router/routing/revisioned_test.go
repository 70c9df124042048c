package routing_test

import (
	"math/rand/v2"
	"testing"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

func revisionedSession() *routing.Session {
	s := routing.New(rand.NewPCG(1, 1))
	s.Learn("", newModel(1).topology())
	return s
}

// sendRevisioned begins a request to the keyspace and returns its first copy's action.
func sendRevisioned(t *testing.T, c *routing.Retrier, s *routing.Session, q *kv.RevisionedRequest, here kv.NodeID) routing.Action {
	t.Helper()
	a := c.Begin(s, routing.Op{Key: key, Here: here, Request: kv.Request{Revisioned: q}})
	if a.Kind != routing.Send {
		t.Fatalf("%+v", a)
	}
	return a
}

// TestRevisionedWritesGoOnce: what writes without an id is sent again only if it was surely not
// done.
func TestRevisionedWritesGoOnce(t *testing.T) {
	ambiguous := func(a routing.Action) bool {
		return a.Kind == routing.Done && a.Err != nil && a.Err.Kind == kv.Ambiguous
	}
	for name, q := range map[string]*kv.RevisionedRequest{
		"transaction": {Transaction: &kv.Transaction{}}, "compact": {Compact: &kv.Compact{}},
		"grant": {Lease: &kv.LeaseRequest{Grant: &kv.LeaseGrant{}}}, "revoke": {Lease: &kv.LeaseRequest{Revoke: 7}},
	} {
		var c routing.Retrier
		s := revisionedSession()
		sendRevisioned(t, &c, s, q, 0)
		if a := c.Lost(kv.Errorf(kv.Unavailable, "the connection ended")); !ambiguous(a) {
			t.Errorf("%s, lost: %+v", name, a)
		}
		for _, k := range []kv.Kind{kv.Ambiguous, kv.Timeout, kv.Canceled, kv.Closed, kv.Internal} {
			sendRevisioned(t, &c, s, q, 0)
			if a := c.Refused(kv.Errorf(k, "")); !ambiguous(a) {
				t.Errorf("%s, %v: %+v", name, k, a)
			}
		}
		sendRevisioned(t, &c, s, q, 0)
		if a := c.Ended(kv.Errorf(kv.Timeout, "late")); !ambiguous(a) {
			t.Errorf("%s, ended: %+v", name, a)
		}
		sendRevisioned(t, &c, s, q, 0)
		if a := c.Refused(&kv.Error{Kind: kv.NotLeader, Leader: 2, Term: 9}); a.Kind != routing.Send || a.Node != 2 {
			t.Errorf("%s, another leads: %+v", name, a)
		}
		if a := c.Refused(kv.Errorf(kv.Unavailable, "no quorum")); a.Kind != routing.Wait {
			t.Errorf("%s, refused: %+v", name, a)
		}
		if a := c.Ended(kv.Errorf(kv.Timeout, "late")); a.Err == nil || a.Err.Kind != kv.Unavailable {
			t.Errorf("%s, ended while nothing was under way: %+v", name, a)
		}
		sendRevisioned(t, &c, s, q, 0)
		if a := c.Refused(kv.Errorf(kv.NoLease, "")); a.Err == nil || a.Err.Kind != kv.NoLease {
			t.Errorf("%s, a final answer: %+v", name, a)
		}
	}
}

func TestRevisionedReadsGoOn(t *testing.T) {
	for name, q := range map[string]*kv.RevisionedRequest{
		"range": {Range: &kv.Range{}}, "changes": {Changes: &kv.Changes{}}, "renewal": {Lease: &kv.LeaseRequest{Renew: []kv.LeaseID{7}}},
		"digest": {Digest: &kv.RevisionDigest{}}, "state": {State: &kv.StateQuery{}},
	} {
		var c routing.Retrier
		sendRevisioned(t, &c, revisionedSession(), q, 0)
		if a := c.Lost(kv.Errorf(kv.Unavailable, "the connection ended")); a.Kind != routing.Wait {
			t.Errorf("%s, lost: %+v", name, a)
		}
		if a := c.Woke(); a.Kind != routing.Send || a.Request.Revisioned != q {
			t.Errorf("%s: %+v", name, a)
		}
		if a := c.Ended(kv.Errorf(kv.Canceled, "")); a.Err == nil || a.Err.Kind != kv.Canceled {
			t.Errorf("%s, ended: %+v", name, a)
		}
	}
}

// TestRevisionedHere: the own node is asked first if it has a replica, then the leader.
func TestRevisionedHere(t *testing.T) {
	var c routing.Retrier
	q := &kv.RevisionedRequest{Range: &kv.Range{}, Local: true}
	if a := sendRevisioned(t, &c, revisionedSession(), q, 3); a.Node != 3 {
		t.Errorf("%+v", a)
	}
	if a := c.Refused(&kv.Error{Kind: kv.NotLeader, Leader: 1, Term: 9}); a.Kind != routing.Send || a.Node != 1 {
		t.Errorf("%+v", a)
	}
	if a := sendRevisioned(t, &c, revisionedSession(), q, 4); a.Node != 1 {
		t.Errorf("a node without a replica was asked: %+v", a)
	}
}

// TestRevisionedSilentLeader: short calls do not go to a silent leader for ever. The own node tells
// who leads now.
func TestRevisionedSilentLeader(t *testing.T) {
	s, q := revisionedSession(), &kv.RevisionedRequest{Changes: &kv.Changes{}}
	var c routing.Retrier
	begin := func() routing.Action {
		return c.Begin(s, routing.Op{Key: key, Own: 3, Request: kv.Request{Revisioned: q}})
	}
	leader := kv.NodeID(1)
	for _, end := range []kv.Kind{kv.Timeout, kv.Canceled} {
		if a := begin(); a.Node != leader {
			t.Fatalf("%+v", a)
		}
		c.Ended(kv.Errorf(end, "nobody waits"))
		if a := begin(); a.Kind != routing.Send || a.Node != 3 {
			t.Errorf("%v after a silence: %+v", end, a)
		}
		leader = 3 - leader
		if a := c.Refused(&kv.Error{Kind: kv.NotLeader, Leader: leader, Term: 9 + kv.Term(end)}); a.Kind != routing.Send || a.Node != leader {
			t.Errorf("another leads: %+v", a)
		}
		c.Answered(&kv.Response{Term: 9 + kv.Term(end)})
	}
}

// TestRevisionedQuietLeader: the own node is asked first if the leader has said nothing lately.
// What it says counts.
func TestRevisionedQuietLeader(t *testing.T) {
	s := revisionedSession()
	quiet := true
	s.Quiet = func(kv.NodeID) bool { return quiet }
	begin := func(c *routing.Retrier, own kv.NodeID) kv.NodeID {
		return c.Begin(s, routing.Op{Key: key, Own: own, Request: kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{}}}}).Node
	}
	var c routing.Retrier
	if n := begin(&c, 3); n != 3 {
		t.Errorf("node %d was asked first", n)
	}
	if a := c.Refused(&kv.Error{Kind: kv.NotLeader, Leader: 1, Term: 9}); a.Kind != routing.Send || a.Node != 1 {
		t.Errorf("it leads, as the own node says: %+v", a)
	}
	if n := begin(&c, 0); n != 1 {
		t.Errorf("node %d was asked, without an own one", n)
	}
	quiet = false
	if n := begin(&c, 3); n != 1 {
		t.Errorf("node %d was asked, though the leader was heard", n)
	}
}

var compaction = &kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}}

// resumed goes through waits and refreshes to the next request.
func resumed(t *testing.T, c *routing.Retrier, a routing.Action) *kv.RevisionedRequest {
	t.Helper()
	for {
		switch a.Kind {
		case routing.Wait:
			a = c.Woke()
		case routing.Refresh:
			a = c.Refreshed(nil)
		case routing.Send:
			return a.Request.Revisioned
		default:
			t.Fatalf("the call ended: %v", a.Err)
		}
	}
}

func TestLostWriteIsQueriedUntilItsOutcomeIsKnown(t *testing.T) {
	var c routing.Retrier
	s := revisionedSession()
	s.Writer = routing.NewWriter(4, 100, 1)
	id := sendRevisioned(t, &c, s, compaction, 0).Request.Revisioned.ID
	if id.Node != 4 || id.Seq != 101 || compaction.UsesID() {
		t.Fatalf("the ID is %+v, and the caller's request has %+v", id, compaction.ID)
	}
	a := c.Lost(kv.Errorf(kv.Unavailable, "the connection ended"))
	for _, k := range []kv.Kind{kv.NotLeader, kv.Unavailable, kv.StaleTerm, kv.Timeout, kv.Ambiguous, kv.Corruption, kv.Internal, kv.Aborted} {
		if q := resumed(t, &c, a); q.Receipt == nil || q.Receipt.ID != id {
			t.Fatalf("before %s it sent %+v", k, q)
		}
		a = c.Refused(&kv.Error{Kind: k})
	}
	if q := resumed(t, &c, a); q.Compact == nil || q.ID.Seq != id.Seq+1 {
		t.Fatalf("after \"not executed\" it sent %+v", q)
	}
	if q := resumed(t, &c, c.Refused(&kv.Error{Kind: kv.Aborted, Got: 5000})); q.ID.Seq <= 5000 {
		t.Fatalf("it continues at %d, below an earlier process", q.ID.Seq)
	}
}

// TestFailedQueryIsAmbiguous: the refusal of a query says nothing about the write.
func TestFailedQueryIsAmbiguous(t *testing.T) {
	s := revisionedSession()
	s.Writer = routing.NewWriter(4, 0, 1)
	for _, k := range []kv.Kind{kv.Expired, kv.TooOld, kv.Invalid, kv.Limit, kv.Denied} {
		var c routing.Retrier
		sendRevisioned(t, &c, s, compaction, 0)
		resumed(t, &c, c.Refused(&kv.Error{Kind: kv.Ambiguous}))
		if a := c.Refused(&kv.Error{Kind: k}); a.Err == nil || a.Err.Kind != kv.Ambiguous {
			t.Errorf("%s: %+v", k, a)
		}
	}
}

func TestWritesWaitForSlots(t *testing.T) {
	var first, second routing.Retrier
	s := revisionedSession()
	s.Writer = routing.NewWriter(4, 0, 1)
	id := sendRevisioned(t, &first, s, compaction, 0).Request.Revisioned.ID
	a := second.Begin(s, routing.Op{Key: key, Request: kv.Request{Revisioned: compaction}})
	if a.Kind != routing.Wait {
		t.Fatalf("without a free slot: %+v", a)
	}
	first.Ended(kv.Errorf(kv.Timeout, "late"))
	if next := resumed(t, &second, a).ID; next.Slot != id.Slot || next.Seq <= id.Seq {
		t.Errorf("%+v follows %+v", next, id)
	}
}

// TestWritesThatGoOnceTakeTurns: without a known leader, a replica that never responds does not get
// every write.
func TestWritesThatGoOnceTakeTurns(t *testing.T) {
	s, tried := revisionedSession(), map[kv.NodeID]bool{}
	for range 4 { // the first goes to the former leader
		var c routing.Retrier
		tried[sendRevisioned(t, &c, s, &kv.RevisionedRequest{Transaction: &kv.Transaction{}}, 0).Node] = true
		c.Lost(kv.Errorf(kv.Timeout, "no response"))
	}
	if len(tried) < 3 {
		t.Errorf("the writes went only to %v", tried)
	}
}
