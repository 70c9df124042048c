package partition

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// Each commit that follows others keeps its own copy of the stored value until its timestamp arrives. Small
// requests could thus fill the memory while the oracle is silent.
func TestFollowersCountStoredValues(t *testing.T) {
	const valueBytes = 1000
	w := ledWorld(t, Options{CommitBytesMax: 2*valueBytes + 100})
	replies := map[RequestID]*kv.Error{}
	w.onReply = func(id RequestID, _ *kv.Response, err *kv.Error) { replies[id] = err }
	put := func(id int, value []byte, expect kv.Expect) {
		writes := []kv.Write{{Kind: kv.WritePut, Key: kv.Key("k"), Value: value, Expect: expect}}
		q := &kv.Commit{ID: testID(id), Term: w.term, AsOf: w.observed, Writes: writes}
		w.p.Request(RequestID(id), &kv.Request{Commit: q})
		for len(w.reads) > 0 {
			task := w.takeRead(0)
			w.finish(task, w.execute(task))
		}
	}
	put(1, make([]byte, valueBytes), kv.Expect{})
	w.quiesce()

	present, absent := kv.Expect{Kind: kv.ExpectPresent}, kv.Expect{Kind: kv.ExpectAbsent}
	put(2, nil, kv.Expect{})
	put(3, nil, present)
	put(4, nil, absent)
	put(5, nil, present)
	if err := replies[5]; err == nil || err.Kind != kv.Unavailable {
		t.Errorf("the third copy exceeds the limit, but the errors are %v", replies)
	}
	w.p.Cancel(3)
	put(6, nil, present)
	w.quiesce()
	if err, ok := replies[6]; !ok || err != nil || kv.KindOf(replies[4]) != kv.Expectation {
		t.Errorf("the canceled commit has made room for the last one, but the errors are %v", replies)
	}
	if n := w.p.lead.admittedBytes; n != 0 {
		t.Errorf("%d bytes remain admitted", n)
	}
}
