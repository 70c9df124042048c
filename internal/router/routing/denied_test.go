package routing_test

import (
	"testing"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// TestRefusalAfterLostCopyIsAmbiguous: a grant may go, or a quota be reached, between two copies of a commit.
func TestRefusalAfterLostCopyIsAmbiguous(t *testing.T) {
	for _, refusal := range []*kv.Error{{Kind: kv.Denied}, {Kind: kv.DiskFull, What: kv.QuotaLimit}} {
		for lost, want := range map[bool]kv.Kind{false: refusal.Kind, true: kv.Ambiguous} {
			var c routing.Retrier
			sent(t, c.Begin(knowing(cut(1)), split(&kv.Commit{Writes: writes("a")})))
			if lost {
				c.Lost(kv.Errorf(kv.Unavailable, "the connection ended"))
				sent(t, c.Woke())
			}
			if a := c.Refused(refusal); a.Kind != routing.Done || a.Err.Kind != want {
				t.Errorf("%v, a copy was lost %v: action %d with %v, want the end with %v", refusal, lost, a.Kind, a.Err, want)
			}
		}
	}
}

func TestDeniedMapAfterLostCopyIsAmbiguous(t *testing.T) {
	var c routing.Retrier
	for a := c.Begin(knowing(cut(1)), split(&kv.Commit{Writes: writes("a")})); a.Kind == routing.Send; a = c.Woke() {
		c.Lost(kv.Errorf(kv.Unavailable, "the connection ended"))
	}
	if a := c.Refreshed(&kv.Error{Kind: kv.Denied}); a.Kind != routing.Done || a.Err.Kind != kv.Ambiguous {
		t.Errorf("action %d with %v, want an ambiguous end", a.Kind, a.Err)
	}
}

// TestCommitNoticesDroppedPart drops a keyspace other than the anchor's. After a lost response, the
// commit may have happened before the drop.
func TestCommitNoticesDroppedPart(t *testing.T) {
	for _, lost := range []bool{false, true} {
		s, other := knowing(cut(1)), descriptor(20, 1, kv.MakeKey(2, nil), kv.MakeKey(3, nil))
		other.Keyspace = 2
		s.Map.Learn("b", &kv.Topology{Keyspaces: []kv.Keyspace{{ID: 2, Name: "b"}}, Partitions: []kv.PartitionInfo{{Descriptor: other}}})
		var c routing.Retrier
		a := c.Begin(s, split(&kv.Commit{Writes: writes("a"), Reads: []kv.ReadMark{{Key: kv.MakeKey(2, []byte("k"))}}}))
		for sent(t, a); a.Kind == routing.Send; a = c.Woke() {
			if why := kv.Errorf(kv.Unavailable, "no access policy"); lost {
				c.Lost(why)
			} else {
				c.Refused(why)
			}
		}
		s.Map.Forget("b")
		if a = c.Refreshed(nil); lost {
			sent(t, a)
		} else if a.Kind != routing.Done || a.Err.Kind != kv.NotFound {
			t.Errorf("action %d with %v, want the end with NotFound", a.Kind, a.Err)
		}
	}
}
