package revision

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestNothingUnfitComesIntoTheLog: replicas take for damage what they cannot apply, so one request could end all of them.
func TestNothingUnfitComesIntoTheLog(t *testing.T) {
	long, foreign := key(string(make([]byte, kv.KeyBytesMax+100))), kv.MakeKey(testKeyspace+1, []byte("a"))
	within := func(o kv.Operation) *kv.RevisionedRequest {
		return then(kv.Operation{Transaction: &kv.Transaction{Else: []kv.Operation{o}, Compares: []kv.Compare{{Keys: one("a"), Target: kv.CompareVersion, Number: 1}}}})
	}
	for name, q := range map[string]*kv.RevisionedRequest{
		"a long key":        then(kv.Operation{Put: &kv.RevisionPut{Key: long}}),
		"a long key within": within(kv.Operation{Put: &kv.RevisionPut{Key: long}}),
		"nothing, in the branch that is not taken": {Transaction: &kv.Transaction{Then: []kv.Operation{put("a", "")}, Else: []kv.Operation{{}}}},
		"a long value":                 then(kv.Operation{Put: &kv.RevisionPut{Key: key("a"), Value: make([]byte, kv.ValueBytesMax+100)}}),
		"another keyspace's key":       then(kv.Operation{Put: &kv.RevisionPut{Key: foreign}}),
		"deletion in another one":      then(kv.Operation{Delete: &kv.RevisionDelete{Keys: kv.Keys{Key: key("a"), End: foreign}}}),
		"comparison with another one":  {Transaction: &kv.Transaction{Compares: []kv.Compare{{Keys: kv.Keys{Key: foreign}}}}},
		"range of another one":         {Range: &kv.Range{Keys: kv.Keys{Key: foreign}}},
		"changes of another one":       {Changes: &kv.Changes{Keys: kv.Keys{Key: foreign}}},
		"import of a long value":       {Import: &kv.Import{Changes: []kv.Change{{KeyValue: kv.KeyValue{Key: key("a"), Value: make([]byte, kv.ValueBytesMax+100), CreateRevision: 2, ModRevision: 2, Version: 1}}}}},
		"import compacted beyond":      {Import: &kv.Import{Newest: 5, Compacted: 9}},
		"import of what comes later":   {Import: &kv.Import{Newest: 5, Changes: []kv.Change{{KeyValue: kv.KeyValue{Key: key("a"), ModRevision: 6}, Deleted: true}}}},
		"import of a long lease's key": {Import: &kv.Import{Leases: []kv.LeaseState{{ID: 1, Keys: []kv.Key{long}}}}},
	} {
		w := newWorld(t, Options{})
		if _, err := w.do(q); kv.KindOf(asError(err)) != kv.Invalid && kv.KindOf(asError(err)) != kv.Limit {
			t.Errorf("%s: %v", name, err)
		}
		if q.Range != nil {
			if _, err := Local(q, w.desc); kv.KindOf(asError(err)) != kv.Invalid {
				t.Errorf("%s, asked of any replica: %v", name, err)
			}
		}
	}
	w := newWorld(t, Options{})
	longest := key(string(make([]byte, kv.KeyBytesMax)))
	w.ok(then(kv.Operation{Put: &kv.RevisionPut{Key: longest, Value: make([]byte, kv.ValueBytesMax)}}))
	if rows := w.ok(&kv.RevisionedRequest{Range: &kv.Range{Keys: prefix("")}}).Result.Rows; len(rows) != 1 {
		t.Errorf("%d rows with the longest key and value", len(rows))
	}
}
