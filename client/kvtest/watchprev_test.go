package kvtest_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/client/kvtest"
	"github.com/kvd-db/kvd/kv"
)

// TestWatchPreviousOfLargeTransaction: one transaction deletes more than a response can carry.
func TestWatchPreviousOfLargeTransaction(t *testing.T) {
	if testing.Short() {
		t.Skip("it writes 68 MiB")
	}
	const valueBytes = 1 << 20
	const keys = kv.CommitBytesMax/valueBytes + 4
	c, ctx := kvtest.NewServer(t).Client(), t.Context()
	var filled client.Commit
	var err error
	for i := range keys {
		if filled, err = c.Put(ctx, fmt.Appendf(nil, "k%02d", i), bytes.Repeat([]byte{byte(i)}, valueBytes)); err != nil {
			t.Fatal(err)
		}
	}
	_, err = c.Update(ctx, func(_ context.Context, tx *client.Tx) error {
		for i := range keys {
			tx.Delete(fmt.Appendf(nil, "k%02d", i))
		}
		tx.Put([]byte("new"), []byte("1"))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for e, err := range c.Watch(ctx, client.Range{}, client.FromTimestamp(filled.Timestamp), client.WithPrev()) {
		switch {
		case err != nil:
			t.Fatal(err)
		case e.Kind == client.Put:
			if seen != keys || e.Prev != nil || e.Resume == nil {
				t.Errorf("after %d deletions: %+v", seen, e)
			}
			return
		case e.Kind == client.Delete:
			if e.Prev == nil || !bytes.Equal(e.Prev.Value, bytes.Repeat([]byte{byte(seen)}, valueBytes)) {
				t.Fatalf("deletion %d, of %s, lacks its previous value", seen, e.Pair.Key)
			}
			seen++
		}
	}
}
