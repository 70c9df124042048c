package revision

import (
	"math"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestMoreIsToldWithoutCounting: whoever goes on with a range page by page need not have it counted, and still learns whether there is
// more than the limit allows.
func TestMoreIsToldWithoutCounting(t *testing.T) {
	w := newWorld(t, Options{})
	for _, k := range []string{"a", "b", "c", "d"} {
		w.ok(then(put(k, k)))
	}
	w.ok(then(kv.Operation{Delete: &kv.RevisionDelete{Keys: one("d")}})) // what is gone is no more
	for _, uncounted := range []bool{false, true} {
		for _, descending := range []bool{false, true} {
			for limit := int64(1); limit <= 4; limit++ {
				r := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), Limit: limit, Uncounted: uncounted, Descending: descending}}).Result
				if r.More != (limit < 3) || int64(len(r.Rows)) != min(limit, 3) || r.Resume != nil {
					t.Errorf("limit %d of 3 keys, uncounted %t, descending %t: %+v", limit, uncounted, descending, r)
				}
			}
		}
	}
}

// TestRequestsWaitForTheTerm: requests that come before it is known what the term begins with are answered once.
func TestRequestsWaitForTheTerm(t *testing.T) {
	w := newWorld(t, Options{})
	w.depose(0)
	w.term++
	w.p.Lead(w.term, w.desc, 0, 0)
	ids := []RequestID{w.ask(then(put("a", "1"))), w.ask(then(put("b", "1"))), w.ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix("")}})}
	w.settle()
	for i, id := range ids {
		if r, ok := w.answers[id]; !ok || r.err != nil || i < 2 && r.answer.Revision != kv.Revision(i+2) {
			t.Errorf("request %d: %+v", i, r)
		}
	}
}

// TestDigestSurvivesCompaction checks that the digest at a revision is the same on the leader and
// on a replica, however far the keyspace is compacted, and that it differs between revisions.
func TestDigestSurvivesCompaction(t *testing.T) {
	w := newWorld(t, Options{})
	for _, o := range []kv.Operation{put("a", "1"), put("b", "1"), {Delete: &kv.RevisionDelete{Keys: one("a")}}, put("b", "1")} {
		w.ok(then(o))
	}
	const newest = 5
	seen := map[uint64]kv.Revision{}
	for compacted := kv.Revision(2); compacted <= newest; compacted++ {
		w.ok(compactTo(compacted))
		for at := compacted; at <= newest; at++ {
			q := &kv.RevisionedRequest{Digest: &kv.RevisionDigest{Revision: at, Stable: true}}
			digest := w.ok(q).Digest
			if a, err := w.fromReplica(q); err != nil || a.Digest != digest {
				t.Fatalf("at revision %d the leader has %x, and the replica %v, %v", at, digest, a, err)
			}
			if compacted == 2 {
				seen[digest] = at
			}
			if seen[digest] != at || compacted > 2 && len(seen) != newest-1 {
				t.Errorf("compacted to %d, the digest at %d is %x; before, the digests were %x", compacted, at, digest, seen)
			}
		}
	}
}

// TestDigestSaysWhatIsCompacted: digests are compared if the same is compacted, so each names the compaction that the engine had.
func TestDigestSaysWhatIsCompacted(t *testing.T) {
	w := newWorld(t, Options{})
	for _, v := range []string{"1", "2", "3", "4"} {
		w.ok(then(put("a", v)))
	}
	digest := &kv.RevisionedRequest{Digest: &kv.RevisionDigest{Revision: 5}}
	if a := w.ok(digest); a.Compacted != 0 {
		t.Errorf("nothing is compacted, and the digest says %d", a.Compacted)
	}
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	before := w.ok(digest)
	w.ask(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 4}}) // not in the log yet
	id := w.ask(digest)
	w.read(len(w.reads) - 1)
	if a := w.answers[id].answer; a.Compacted != 3 || a.Digest != before.Digest {
		t.Errorf("the digest is %x with %d compacted, before it was %x with %d", a.Digest, a.Compacted, before.Digest, before.Compacted)
	}
	w.settle()
	if a := w.ok(digest); a.Compacted != 4 || a.Digest == before.Digest {
		t.Errorf("the digest is still %x, and %d is compacted", a.Digest, a.Compacted)
	}
}

// TestRevisionsOnTheirWayAreWaitedFor: a replica that follows may show a revision before the leader knows that it is committed.
func TestRevisionsOnTheirWayAreWaitedFor(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1")))
	w.ask(then(put("a", "2")))
	w.read(0)
	w.take()
	only := then(kv.Operation{Range: &kv.Range{Keys: one("a"), Revision: 3}})
	ids := []RequestID{w.ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a"), Revision: 3}}), w.ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), Revision: 3}}), w.ask(only)}
	if _, err := w.do(&kv.RevisionedRequest{Range: &kv.Range{Keys: one("a"), Revision: 4}}); kv.KindOf(err) != kv.Future {
		t.Errorf("a revision that nobody was given: %v", err)
	}
	w.settle()
	for i, id := range ids {
		r := w.answers[id]
		if r.err != nil || r.answer.Revision != 3 {
			t.Fatalf("question %d: %+v", i, r)
		}
		rows := r.answer.Result.Rows
		if i == 2 {
			rows = r.answer.Results[0].Rows
		}
		if text(rows) != "a=2@2/3#2 " {
			t.Errorf("question %d: %s", i, text(rows))
		}
	}
}

// TestHighestLimit: a limit that is never reached has nothing sorted before the end.
func TestHighestLimit(t *testing.T) {
	s := newSelection(&kv.Range{Limit: math.MaxInt64, Sort: kv.SortValue})
	for _, v := range []string{"2", "1"} {
		s.add(kv.KeyValue{Value: []byte(v)})
	}
	if string(s.rows[0].Value) != "2" {
		t.Error("what was found is sorted each time")
	}
	if r := s.result(); len(r.Rows) != 2 || string(r.Rows[0].Value) != "1" || r.More {
		t.Errorf("%+v", r)
	}
}
