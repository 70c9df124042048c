package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// index is the entries about keys that expire.
func index(t *testing.T, c *client.Client) (all []kv.Expiry) {
	t.Helper()
	for p, err := range c.In(kv.KeyspaceExpiry).Scan(t.Context(), client.All()) {
		if err != nil {
			t.Fatal(err)
		}
		e, err := kv.DecodeExpiry(p.Key, p.Value, p.Version)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	return all
}

// TestEntries: a commit has an entry for each key that expires in the end, with the key's version.
func TestEntries(t *testing.T) {
	c := newWorld(t, 3).open(t)
	done, err := c.Update(t.Context(), func(_ context.Context, tx *client.Tx) error {
		tx.Put([]byte("a"), nil, client.WithTTL(1500*time.Microsecond))
		tx.Put([]byte("b"), nil, client.WithTTL(time.Minute))
		tx.Put([]byte("b"), nil)
		tx.Put([]byte("c"), nil, client.WithTTL(time.Minute))
		tx.Delete([]byte("c"))
		tx.Put([]byte("d"), nil)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	all := index(t, c)
	if len(all) != 1 || string(all[0].Key[kv.KeyspacePrefixBytes:]) != "a" || all[0].Version != done.Timestamp || all[0].TTL != 2*time.Millisecond {
		t.Errorf("the entries are %+v", all)
	}
}

// TestEntryIsPutRight: if much time has passed between the client's newest timestamp and the commit, the entry lies where it is due all the
// same.
func TestEntryIsPutRight(t *testing.T) {
	w := newWorld(t, 3)
	c := w.open(t)
	if _, err := c.Put(t.Context(), []byte("other"), nil, client.WithTTL(time.Minute)); err != nil { // makes the index
		t.Fatal(err)
	}
	w.do(func() { w.oracle += kv.MakeTimestamp(time.Hour.Milliseconds(), 0) })
	done, err := c.Put(t.Context(), []byte("k"), nil, client.WithTTL(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, e := range index(t, c) {
		if e.Version != done.Timestamp {
			continue
		}
		if found++; e.Due != e.End() {
			t.Errorf("the entry is due at %s, the key at %s", e.Due, e.End())
		}
	}
	if found != 1 {
		t.Errorf("%d entries have the key's version", found)
	}
}

// TestPutUnderDetachedLease: it lasts for others, who may keep it alive. Once it has ended nothing can be put under it.
func TestPutUnderDetachedLease(t *testing.T) {
	c := newWorld(t, 1).open(t)
	l, err := c.GrantLease(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	l.Detach()
	for range 2 {
		if _, err := c.Put(t.Context(), []byte("k"), nil, client.WithLease(l)); err != nil {
			t.Errorf("the lease is detached: %v", err)
		}
	}
	if err := c.RevokeLease(t.Context(), l.ID()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), []byte("k"), nil, client.WithLease(l)); !errors.Is(err, client.ErrLeaseLost) {
		t.Errorf("the lease has ended: %v", err)
	}
}
