package router

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

func TestLongResponseOfAnEarlierRelease(t *testing.T) {
	k := kv.MakeKey(1, []byte("k"))
	put, get := kv.Operation{Put: &kv.RevisionPut{Key: k}}, kv.Operation{Range: &kv.Range{Keys: kv.Keys{Key: k}}}
	for i, c := range []struct {
		op    kv.Operation
		limit string
		want  kv.Kind
	}{
		{put, "bytes of one answer", kv.Ambiguous},
		{get, "bytes of one answer", kv.Limit},
		{put, "value bytes", kv.Limit},
	} {
		q := &kv.Request{Revised: &kv.Revised{Transaction: &kv.Transaction{Then: []kv.Operation{c.op}}}}
		if err := afterExecution(q, kv.LimitError(c.limit, 1, 2, "ask for less")); err.Kind != c.want {
			t.Errorf("case %d: %v, want %v", i, err, c.want)
		}
	}
}
