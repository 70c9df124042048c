package partition

import (
	"bytes"
	"testing"

	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/partition/view"
	"github.com/kvd-db/kvd/txn"
)

// TestAtHand checks that the version cache serves the tasks that need only the newest versions, and
// no others.
func TestAtHand(t *testing.T) {
	w := ledWorld(t, Options{})
	b := w.engine.NewBatch()
	w.must(b.Put(kv.Key("k"), 5, testID(1), []byte("v")))
	w.must(b.Commit())
	w.execute(&view.Task{Partition: testPartition, At: txn.Strong, Read: &kv.Read{Keys: []kv.Key{kv.Key("k")}}})
	at := func(task view.Task) (*view.Result, bool) {
		task.Partition, task.At = testPartition, txn.Strong
		return task.ExecuteCached(w.engine.Newest())
	}
	k, absent := kv.Key("k"), kv.Key("other")
	if res, ok := at(view.Task{Read: &kv.Read{Keys: []kv.Key{k}}}); !ok || len(res.Response.Rows) != 1 || string(res.Response.Rows[0].Value) != "v" {
		t.Errorf("a read from the cache returned %+v, %t", res, ok)
	}
	marks := []kv.ReadMark{{Key: k}}
	if res, ok := at(view.Task{Evaluation: &view.Evaluation{Start: 1, Keys: marks}}); !ok || !bytes.Equal(res.Conflict, k) {
		t.Errorf("an evaluation from the cache returned %+v, %t", res, ok)
	}
	if res, ok := at(view.Task{Evaluation: &view.Evaluation{Newest: []kv.Key{k}}}); !ok || len(res.Versions) != 1 || !res.Versions[0].Present() {
		t.Errorf("the newest version is %+v, %t", res, ok)
	}
	// Nodes time every commit, for their list of slow requests.
	if _, ok := at(view.Task{Evaluation: &view.Evaluation{Keys: marks}, Timer: &view.Timer{Unasked: true}}); !ok {
		t.Error("an evaluation that is timed but not traced was not served from the cache")
	}
	many := make([]kv.Key, view.CachedKeysMax+1)
	for i := range many {
		many[i] = k
	}
	for name, task := range map[string]view.Task{
		"a key that is not there": {Read: &kv.Read{Keys: []kv.Key{k, absent}}},
		"many keys":               {Read: &kv.Read{Keys: many}},
		"a scan":                  {Scan: &kv.Scan{}},
		"a span":                  {Evaluation: &view.Evaluation{Keys: marks, Spans: []kv.Span{{}}}},
		"a lookup":                {Lookup: &view.Lookup{Anchor: k}},
		"a lock":                  {Read: &kv.Read{Keys: []kv.Key{k}}, Candidates: []view.Candidate{{Key: k}}},
		"a follower":              {Read: &kv.Read{Keys: []kv.Key{k}}, Follow: &view.Follow{}},
		"a traced read":           {Read: &kv.Read{Keys: []kv.Key{k}}, Timer: &view.Timer{}},
	} {
		if res, ok := at(task); ok {
			t.Errorf("%s was served from the cache, but needs the engine: %+v", name, res)
		}
	}
}
