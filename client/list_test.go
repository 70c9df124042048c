package client_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/kvd-db/kvd/client"
)

// TestListRequests checks that small directories share requests, and that a large one takes a single request.
func TestListRequests(t *testing.T) {
	for _, size := range []struct{ directories, keys, requestsMax int }{{200, 1, 5}, {200, 20, 12}, {10, 300, 11}} {
		var requests atomic.Int64
		c := newWorld(t, 1).open(t, client.WithHooks(client.Hooks{
			RPC: func(context.Context, client.RPCInfo) { requests.Add(1) },
		}))
		update(t, c, func(_ context.Context, tx *client.Tx) error {
			for i := range size.directories * size.keys {
				tx.Put(fmt.Appendf(nil, "%03d/%d", i/size.keys, i), nil)
			}
			return nil
		})
		requests.Store(0)
		listed := 0
		for e, err := range c.List(t.Context(), nil, []byte("/")) {
			if want := fmt.Sprintf("%03d/", listed); err != nil || string(e.Key) != want {
				t.Fatalf("%+v: got %q, want %q: %v", size, e.Key, want, err)
			}
			listed++
		}
		if n := int(requests.Load()); listed != size.directories || n > size.requestsMax {
			t.Errorf("%+v: %d entries in %d requests", size, listed, n)
		}
	}
}
