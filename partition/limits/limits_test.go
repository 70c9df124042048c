package limits

import (
	"testing"

	"github.com/kvd-db/kvd/kv"
)

// TestSpanMayStartAfterLongestKey covers the page of a scan that follows such a key.
func TestSpanMayStartAfterLongestKey(t *testing.T) {
	whole := kv.Span{Start: kv.MakeKey(1, nil), End: kv.MakeKey(2, nil)}
	l := Limits{Descriptor: &kv.Descriptor{Span: whole}}
	next := kv.MakeHashKey(1, 0, make([]byte, kv.KeyBytesMax)).Next()
	if err := l.CheckSpan(kv.Span{Start: next, End: whole.End}); err != nil {
		t.Error(err)
	}
	if err := l.CheckSpan(kv.Span{Start: next.Next(), End: whole.End}); err == nil || err.Kind != kv.Limit {
		t.Errorf("a longer bound: %v", err)
	}
}
