package revision

import (
	"reflect"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestPreparingChangesNoResult runs the same transactions with and without Prepare, while another
// write of the key is at each stage of its life.
func TestPreparingChangesNoResult(t *testing.T) {
	guarded := then(put("k", "guarded"))
	guarded.Transaction.Compares = []kv.Compare{{Keys: one("k"), Target: kv.CompareModRevision, Number: 2}}
	guarded.Transaction.Else = []kv.Operation{{Range: &kv.Range{Keys: one("k")}}}
	requests := []*kv.RevisionedRequest{
		guarded, then(put("k", "v")), then(put("new", "v")),
		then(put("k", "v"), kv.Operation{Range: &kv.Range{Keys: one("k")}}),
		then(kv.Operation{Put: &kv.RevisionPut{Key: key("k"), KeepValue: true, Previous: true}}),
		then(kv.Operation{Put: &kv.RevisionPut{Key: key("k"), Lease: 7}}),
		then(kv.Operation{Delete: &kv.RevisionDelete{Keys: one("k"), Previous: true}}),
		then(kv.Operation{Put: &kv.RevisionPut{Key: kv.MakeKey(testKeyspace+1, []byte("k"))}}),
	}
	others := map[string]func(*world){
		"none":     func(*world) {},
		"reading":  func(w *world) { w.ask(then(put("k", "other"))) },
		"proposed": func(w *world) { w.ask(then(put("k", "other"))); w.read(0) },
		"applied":  func(w *world) { w.ok(then(put("k", "other"))) },
	}
	changes, evaluated := &kv.RevisionedRequest{Changes: &kv.Changes{Keys: prefix(""), After: 1, Previous: true}}, 0
	run := func(q *kv.RevisionedRequest, other func(*world), bytes int, prepare bool) []any {
		w := newWorld(t, Options{})
		w.ok(changes)
		w.ok(then(put("k", strings.Repeat("v", bytes))))
		var p *Prepared
		if prepare {
			p = Prepare(q, w.engine.Newest())
		}
		if other(w); p != nil {
			if p.Refresh(w.engine.Newest()); p.gather.evaluated {
				evaluated++
			}
		}
		w.p.Request(100, &kv.Request{Partition: testPartition, Revisioned: q}, p)
		w.settle()
		return []any{w.answers[100].answer, w.answers[100].err, w.ok(changes)}
	}
	for i, q := range requests {
		for name, other := range others {
			for _, bytes := range []int{1, 5000} {
				if !reflect.DeepEqual(run(q, other, bytes, true), run(q, other, bytes, false)) {
					t.Errorf("request %d on a value of %d bytes, other write %s: the results differ", i, bytes, name)
				}
			}
		}
	}
	if evaluated == 0 {
		t.Error("no transaction was evaluated in advance")
	}
}
