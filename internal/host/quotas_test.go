package host

import (
	"testing"
	"time"

	"github.com/kvd-db/kvd/kv"
)

func TestQuotasCountWhatTheCoreHasNotHeardOf(t *testing.T) {
	var q *quotas
	now := time.Now()
	told := func(bytes int64) {
		now = now.Add(time.Second)
		q = q.next([]kv.Quota{{Keyspace: 2, BytesMax: 1000, Bytes: bytes}}, &kv.Policy{}, now)
	}
	want := func(what string, r *kv.Request, kind kv.Kind) {
		t.Helper()
		if err := q.admit(r); (err == nil) != (kind == 0) || err != nil && err.Kind != kind {
			t.Errorf("%s: %v, want kind %d", what, err, kind)
		}
	}
	key := kv.MakeKey(2, []byte("k"))
	free := []kv.Write{{Kind: kv.WritePut, Key: kv.MakeKey(1, []byte("k"))}}
	put := []kv.Write{{Kind: kv.WritePut, Key: key, Value: make([]byte, 600)}}
	commit := func(w ...kv.Write) *kv.Request { return &kv.Request{Commit: &kv.Commit{Writes: w}} }

	told(0)
	want("more than the whole quota", commit(put[0], put[0]), kv.DiskFull)
	want("the first put", commit(put...), 0)
	want("the put that may fill it", commit(put...), 0)
	want("the one after it", commit(put...), kv.Unavailable)
	told(0)
	want("with a figure that may be older than the puts", commit(put...), kv.Unavailable)
	told(600)
	want("after only one of them was written", commit(put...), 0)

	told(1200)
	want("a put", commit(put...), kv.DiskFull)
	want("a part", &kv.Request{Commit: &kv.Commit{Writes: free, Parts: []kv.Part{{Writes: put}}}}, kv.DiskFull)
	inner := &kv.Transaction{Else: []kv.Operation{{Put: &kv.RevisionPut{Key: key}}}}
	want("a nested put", &kv.Request{Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Transaction: inner}}}}}, kv.DiskFull)
	want("another keyspace", commit(free...), 0)
	want("a deletion", commit(kv.Write{Kind: kv.WriteDelete, Key: key}), 0)
	told(2 << 30)
	want("deletions without end", commit(kv.Write{Kind: kv.WriteDelete, Key: key}), kv.DiskFull)
}
