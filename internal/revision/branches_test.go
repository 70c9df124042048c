package revision

import (
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestOnlyTheBranchTakenIsRefused: a revision that cannot be read matters only if its branch is taken, whether the transaction writes or not.
func TestOnlyTheBranchTakenIsRefused(t *testing.T) {
	w := newWorld(t, Options{})
	for _, v := range []string{"1", "2", "3"} {
		w.ok(then(put("a", v)))
	}
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 3}})
	holds := []kv.Compare{{Keys: one("absent"), Target: kv.CompareVersion}}
	now := kv.Operation{Range: &kv.Range{Keys: one("a")}}
	for at, want := range map[kv.Revision]kv.Kind{2: kv.TooOld, kv.RevisionBelowAll: kv.TooOld, 5: kv.Future} {
		bad := []kv.Operation{{Range: &kv.Range{Keys: prefix(""), Revision: at}}}
		within := func(then, otherwise []kv.Operation) []kv.Operation {
			return []kv.Operation{{Transaction: &kv.Transaction{Compares: holds, Then: then, Else: otherwise}}}
		}
		for _, writes := range []bool{false, true} {
			rest := []kv.Operation{now}
			if writes {
				rest = append(rest, kv.Operation{Delete: &kv.RevisionDelete{Keys: one("absent")}})
			}
			for _, q := range []*kv.Transaction{{Compares: holds, Then: rest, Else: bad}, {Then: append(within(nil, bad), rest...)}} {
				a := w.ok(&kv.RevisionedRequest{Transaction: q})
				if got := text(a.Results[len(a.Results)-len(rest)].Rows); a.Revision != 4 || got != "a=3@2/4#3 " {
					t.Errorf("revision %d in the other branch, writes %t: %s at %d", at, writes, got, a.Revision)
				}
			}
			for _, q := range []*kv.Transaction{{Compares: holds, Then: bad, Else: rest}, {Then: append(within(bad, nil), rest...)}} {
				if _, err := w.do(&kv.RevisionedRequest{Transaction: q}); kv.KindOf(asError(err)) != want {
					t.Errorf("revision %d in the branch taken, writes %t: %v", at, writes, err)
				}
			}
		}
	}
}

// TestCompactionOvertakesReads: those that ask for the newest state get a newer one then.
func TestCompactionOvertakesReads(t *testing.T) {
	w := newWorld(t, Options{})
	w.ok(then(put("a", "1")))
	ids := []RequestID{w.ask(then(kv.Operation{Range: &kv.Range{Keys: prefix("")}}))}
	for _, k := range []kv.Keys{one("a"), prefix("")} {
		ids = append(ids, w.ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: k}}))
	}
	old := w.ask(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix(""), Revision: 2}})
	late := w.reads
	w.reads = nil
	w.ok(then(put("a", "2")))
	w.ok(then(put("a", "3")))
	w.ok(&kv.RevisionedRequest{Compact: &kv.Compact{Revision: 4}})
	w.reads = late
	w.settle()
	for i, id := range ids {
		r := w.answers[id]
		if r.err != nil {
			t.Errorf("question %d: %v", i, r.err)
			continue
		}
		rows := r.answer.Result.Rows
		if len(r.answer.Results) > 0 {
			rows = r.answer.Results[0].Rows
		}
		if r.answer.Revision != 4 || text(rows) != "a=3@2/4#3 " {
			t.Errorf("question %d: %+v", i, r.answer)
		}
	}
	if err := w.answers[old].err; kv.KindOf(asError(err)) != kv.TooOld {
		t.Errorf("a revision that was compacted meanwhile: %v", err)
	}
}

// TestKeysSortedByValue: a range in a transaction needs the values to sort by, even if it returns none.
func TestKeysSortedByValue(t *testing.T) {
	w := newWorld(t, Options{})
	same := strings.Repeat("v", 2*headBytesMax)
	w.ok(then(put("a", same+"2"), put("b", same+"1")))
	a := w.ok(then(kv.Operation{Range: &kv.Range{Keys: prefix(""), KeysOnly: true, Sort: kv.SortValue}}))
	if got, want := text(a.Results[0].Rows), "b=@2/2#1 a=@2/2#1 "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A descending range in a transaction continues below the end of each of the engine's pages.
func TestDescendingRangeCrossesPages(t *testing.T) {
	w := newWorld(t, Options{})
	const valueBytes = 256 << 10
	const limit = kv.ScanPageBytesMax/valueBytes + 2
	name := func(i int) string { return string(rune('A' + i)) }
	for i := range limit + 1 {
		w.ok(then(put(name(i), strings.Repeat("v", valueBytes))))
	}
	r := w.ok(then(kv.Operation{Range: &kv.Range{Keys: prefix(""), Descending: true, Limit: limit}})).Results[0]
	if len(r.Rows) != limit || !r.More {
		t.Fatalf("got %d rows and more=%t, want %d and true", len(r.Rows), r.More, limit)
	}
	for i, row := range r.Rows {
		if want := key(name(limit - i)); string(row.Key) != string(want) {
			t.Errorf("row %d has key %q, want %q", i, row.Key, want)
		}
	}
}
