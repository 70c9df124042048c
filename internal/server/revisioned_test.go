package server

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestRevisionedWithinLimits: what a revisioned keyspace can do is not refused.
func TestRevisionedWithinLimits(t *testing.T) {
	ks := kv.Keyspace{ID: 7, Scheme: kv.SchemeRevisioned}
	key, span := ks.FullKey([]byte("k")), ks.Span()
	deep := &kv.Transaction{Then: []kv.Operation{{Put: &kv.RevisionPut{Key: key, Value: make([]byte, kv.ValueBytesMax)}}}}
	for range kv.TransactionDepthMax - 1 {
		deep = &kv.Transaction{Then: []kv.Operation{{Transaction: deep}}}
	}
	for name, q := range map[string]*kv.RevisionedRequest{
		"all keys":          {Range: &kv.Range{Keys: kv.Keys{Key: span.Start, End: span.End}}},
		"after the longest": {Range: &kv.Range{Keys: kv.Keys{Key: key, End: ks.FullKey(make([]byte, kv.KeyBytesMax)).Next()}}},
		"an empty range":    {Range: &kv.Range{Keys: kv.Keys{Key: key, End: span.Start}}},
		"a transaction":     {Transaction: deep},
		"a long wait":       {Changes: &kv.Changes{Keys: kv.Keys{Key: key}, Wait: kv.ChangesWaitMax}},
		"a compaction":      {Compact: &kv.Compact{}},
		"a digest":          {Digest: &kv.RevisionDigest{}},
		"leases":            {Lease: &kv.LeaseRequest{List: true}},
		"its state":         {State: &kv.StateQuery{}},
	} {
		if err := checkLimits(&kv.Request{Partition: 2, Revisioned: q}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := checkLimits(&kv.Request{Partition: 2, Revisioned: &kv.RevisionedRequest{Transaction: &kv.Transaction{Then: []kv.Operation{{Transaction: deep}}}}}); kv.KindOf(err) != kv.Limit {
		t.Errorf("%d transactions within each other: %v", kv.TransactionDepthMax+1, err)
	}
}
