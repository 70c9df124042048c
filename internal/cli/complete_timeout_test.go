package cli

import (
	"context"
	"iter"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/internal/cli/store"
)

// stallingScans is a store whose scans time out after their first key.
type stallingScans struct{ store.Store }

func (stallingScans) Scan(context.Context, store.Range) iter.Seq2[store.Pair, error] {
	return func(yield func(store.Pair, error) bool) {
		if yield(store.Pair{Key: []byte("user:1")}, nil) {
			yield(store.Pair{}, context.DeadlineExceeded)
		}
	}
}

func TestCompletionOffersNoPartialList(t *testing.T) {
	a := newTestApp("")
	a.connect = func(context.Context, string, store.Options) (store.Store, error) { return stallingScans{a.fake}, nil }
	if out := a.must(t, "__complete", "get", "us"); !strings.HasPrefix(out, ":") {
		t.Errorf("got the candidates %q, want none", out)
	}
}
