package routing_test

import (
	"strings"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// refuseFor answers every copy of a request with an error, until its waits add up to a duration.
func refuseFor(t *testing.T, c *routing.Retrier, a routing.Action, d time.Duration, err *kv.Error) {
	t.Helper()
	for c.Stats().Backoff < d {
		switch a.Kind {
		case routing.Send:
			a = c.Refused(err)
		case routing.Wait:
			a = c.Woke()
		case routing.Refresh:
			a = c.Refreshed(nil)
		default:
			t.Fatalf("it gave up: %v", a.Err)
		}
		if c.Stats().Sends > 100 {
			t.Fatalf("100 copies within %v", c.Stats().Backoff)
		}
	}
}

func TestOverloadedNodeIsAskedWithBackoff(t *testing.T) {
	for _, q := range []kv.Request{
		{Read: &kv.Read{Keys: []kv.Key{key}}},
		{Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: key}}}},
		{Revisioned: compaction},
	} {
		var c routing.Retrier
		refuseFor(t, &c, c.Begin(revisionedSession(), routing.Op{Key: key, Request: q}), 10*time.Second, kv.Errorf(kv.Unavailable, "out of memory"))
		if err := c.Ended(kv.Errorf(kv.Timeout, "late")).Err; err.Kind != kv.Unavailable || !strings.Contains(err.Message, "out of memory") {
			t.Errorf("%+v: %v", q, err)
		}
	}
}

func TestTimeoutNamesTheErrorThatWasRetried(t *testing.T) {
	var c routing.Retrier
	s := revisionedSession()
	s.Writer = routing.NewWriter(4, 0, 1)
	refuseFor(t, &c, sendRevisioned(t, &c, s, compaction, 0), time.Second, kv.Errorf(kv.Internal, "input/output error"))
	if err := c.Ended(kv.Errorf(kv.Timeout, "late")).Err; err.Kind != kv.Ambiguous || !strings.Contains(err.Message, "input/output error") {
		t.Error(err)
	}
}

func TestUnknownOutcomeQuotesOnlyTheCause(t *testing.T) {
	refusal := kv.Errorf(kv.Internal, "the disk failed").WithRemedy("; the request had no effect; try again")
	old := &kv.Error{Kind: refusal.Kind, Message: refusal.Message} // from a node of release 0.6.0
	for last, quoted := range map[*kv.Error]string{refusal: "the disk failed", old: "internal"} {
		var c routing.Retrier
		s := revisionedSession()
		s.Writer = routing.NewWriter(4, 0, 1)
		refuseFor(t, &c, sendRevisioned(t, &c, s, compaction, 0), time.Second, last)
		err := c.Ended(kv.Errorf(kv.Timeout, "late")).Err
		if err.Kind != kv.Ambiguous || !strings.HasSuffix(err.Message, "last error: "+quoted) || err.Remedy != "" {
			t.Errorf("%v, with the remedy %q", err, err.Remedy)
		}
	}
}

// TestCommitWaitsForTheFirstTimestamp has a leader reject a commit that dates from 0, while no node
// has a timestamp to offer.
func TestCommitWaitsForTheFirstTimestamp(t *testing.T) {
	var c routing.Retrier
	s := revisionedSession()
	a := c.Begin(s, routing.Op{Key: key, Request: kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: key}}}}})
	first := *a.Request.Commit
	if a = c.Refused(kv.Errorf(kv.Expired, "too old")); first.AsOf != 0 || a.Kind != routing.Wait {
		t.Fatalf("a commit as of %d leads to %+v", first.AsOf, a)
	}
	s.Observe(77)
	if q := c.Woke().Request.Commit; q.AsOf != 77 || q.ID == first.ID {
		t.Errorf("the next attempt is %+v", q)
	}
}

// TestHotKeyKeepsTheLeader checks that a key's full queue is waited for as advised, without the search
// for a leader that would delay the requests for other keys.
func TestHotKeyKeepsTheLeader(t *testing.T) {
	var c routing.Retrier
	s := revisionedSession()
	c.Begin(s, routing.Op{Key: key, Request: kv.Request{Commit: &kv.Commit{Writes: []kv.Write{{Kind: kv.WritePut, Key: key}}}}})
	leader := c.Node()
	full := &kv.Error{Kind: kv.Unavailable, What: kv.WaitersLimit, RetryAfter: time.Second}
	if a := c.Refused(full); a.Kind != routing.Wait || a.Delay < full.RetryAfter {
		t.Fatalf("the refusal leads to %+v", a)
	}
	if p, _ := s.Map.Find(key, false); p.Leader != leader {
		t.Errorf("the map has the leader %d, want %d", p.Leader, leader)
	}
	if a := c.Woke(); a.Kind != routing.Send {
		t.Fatalf("the wait ends with %+v", a)
	}
	c.Refused(full)
	if err := c.Ended(kv.Errorf(kv.Timeout, "late")).Err; err.Kind != kv.Unavailable || err.Overloaded() {
		t.Errorf("the call ends with %+v", err)
	}
}
