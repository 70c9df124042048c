package routing_test

import (
	"testing"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

func failed(t *testing.T, a routing.Action, want kv.Kind) {
	t.Helper()
	if a.Kind != routing.Done || a.Err == nil || a.Err.Kind != want {
		t.Errorf("action %d with %v, want the end with %v", a.Kind, a.Err, want)
	}
}

// An expired commit gets a new ID only if no send can have been executed and the session has
// observed a later timestamp.
func TestExpiredCommit(t *testing.T) {
	s, expired := knowing(cut(1)), &kv.Error{Kind: kv.Expired}
	op := split(&kv.Commit{Writes: writes("a")})
	s.Observe(10)
	var c, lost routing.Retrier
	first := *sent(t, c.Begin(s, op))
	sent(t, lost.Begin(s, op))
	s.Observe(first.AsOf + 1)
	if second := sent(t, c.Refused(expired)); second.ID == first.ID || second.AsOf != first.AsOf+1 {
		t.Errorf("%+v was repeated as %+v", first, second)
	}
	failed(t, c.Refused(expired), kv.Expired)

	lost.Lost(kv.Errorf(kv.Unavailable, "the connection ended"))
	sent(t, lost.Woke())
	failed(t, lost.Refused(expired), kv.Ambiguous)
}

func TestInvalidCommitIsNotAmbiguous(t *testing.T) {
	var c routing.Retrier
	sent(t, c.Begin(knowing(cut(1)), split(&kv.Commit{Writes: writes("a")})))
	c.Lost(kv.Errorf(kv.Unavailable, "the connection ended"))
	sent(t, c.Woke())
	failed(t, c.Refused(&kv.Error{Kind: kv.Invalid}), kv.Invalid)
}

func TestTimeoutReportsAFullDisk(t *testing.T) {
	var c routing.Retrier
	sent(t, c.Begin(knowing(cut(1)), split(&kv.Commit{Writes: writes("a")})))
	c.Refused(&kv.Error{Kind: kv.DiskFull})
	failed(t, c.Ended(&kv.Error{Kind: kv.Timeout}), kv.DiskFull)
}

func TestUnknownOutcomeIsQueriedAgain(t *testing.T) {
	var c routing.Retrier
	c.Begin(knowing(cut(1)), routing.Op{Key: user("a"), Request: kv.Request{Outcome: &kv.OutcomeOf{ID: kv.TxID{1}, Anchor: user("a")}}})
	c.Answered(&kv.Response{Outcome: kv.OutcomeUnknown})
	if a := c.Woke(); a.Kind != routing.Send {
		t.Errorf("action %d with %v, want another send", a.Kind, a.Err)
	}
}

// A split moves a commit's reads away from its anchor between two sends. The commit is divided
// again, unless the first send may have been executed: then only its outcome is queried.
func TestSplitMovesReadsBetweenSends(t *testing.T) {
	for _, q := range []*kv.Commit{
		{Writes: writes("a"), Reads: marks("x")},
		{Writes: writes("a"), Spans: []kv.Span{between("b", "x")}},
	} {
		for _, lost := range []bool{false, true} {
			s := knowing(cut(1))
			var c routing.Retrier
			id := sent(t, c.Begin(s, split(q))).ID
			if why := kv.Errorf(kv.Unavailable, "the connection ended"); lost {
				c.Lost(why)
			} else {
				c.Refused(why)
			}
			for _, p := range cut(2, "m").Partitions {
				s.Map.LearnDescriptor(p.Descriptor)
			}
			switch again := sent(t, c.Woke()); {
			case lost && (again.ID != id || again.Term != 0):
				t.Errorf("after a lost send: %+v, want the same ID with term 0", again)
			case !lost && (again.ID == id || len(again.Parts) != 1):
				t.Errorf("after a refusal: %+v, want a new ID and one other part", again)
			}
		}
	}
}
