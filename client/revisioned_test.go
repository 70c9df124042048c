package client_test

import (
	"context"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// TestRevisionedKeyspacesAreForOthers: what they do not take is refused before it is sent, and the error says what to use.
func TestRevisionedKeyspacesAreForOthers(t *testing.T) {
	w := newWorld(t, 1)
	c := w.open(t).In("r")
	ctx, key := t.Context(), []byte("k")
	if err := c.Admin().CreateKeyspace(ctx, "r", client.Revisioned()); err != nil {
		t.Fatal(err)
	}
	w.do(func() {
		w.fault = func(_ *node, q *kv.Request) fault {
			t.Errorf("a node was asked %+v", q)
			return none
		}
	})
	last := func(c *client.Client) (err error) {
		for _, err = range c.Scan(ctx, client.All()) {
		}
		return err
	}
	for name, do := range map[string]func() error{
		"get":      func() error { _, err := c.Get(ctx, key); return err },
		"get many": func() error { _, err := c.GetMany(ctx, [][]byte{key, []byte("l")}); return err },
		"scan":     func() error { return last(c) },
		"count":    func() error { _, err := c.Count(ctx, client.All()); return err },
		"put":      func() error { _, err := c.Put(ctx, key, nil); return err },
		"do":       func() error { return c.Do(ctx, func(b *client.Batch) { b.Put(key, nil) }) },
		"view": func() error {
			return c.View(ctx, func(ctx context.Context, s *client.Snapshot) error { _, err := s.Get(ctx, key); return err })
		},
		"update": func() error {
			_, err := c.Update(ctx, func(_ context.Context, tx *client.Tx) error { tx.Put(key, nil); return nil })
			return err
		},
		"KV.Scan": func() error { _, err := firstPage(t, w.plain(t, 0), &kvpb.ScanRequest{Keyspace: "r"}); return err },
	} {
		if err := do(); err == nil || !strings.Contains(err.Error(), "--etcd-listen") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
