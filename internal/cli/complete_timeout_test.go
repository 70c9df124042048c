package cli

import (
	"context"
	"testing"

	"github.com/kvd-db/kvd/client"
)

func TestCompletionOffersNoPartialList(t *testing.T) {
	stalling := func(yield func(client.Pair, error) bool) {
		if yield(client.Pair{Key: []byte("user:1")}, nil) {
			yield(client.Pair{}, context.DeadlineExceeded)
		}
	}
	if keys := appendKeys(nil, stalling); keys != nil {
		t.Errorf("got the candidates %q, want none", keys)
	}
}
