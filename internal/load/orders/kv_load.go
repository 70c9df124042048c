package orders

import (
	"context"
	"errors"
	"strings"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// KV is a Store in a keyspace of kvd.
type KV struct{ Client *client.Client }

// marker is the value of the key that equals the prefix. It is written before the first row, and the
// size is appended after the last one.
const marker = "order-entry benchmark: "

// allRows omits the marker.
var allRows = client.Range{Start: []byte(prefix + "\x00"), End: kv.PrefixEnd([]byte(prefix))}

// Foreign returns a key that Load would delete although the workload has not written it, or nil.
func (s KV) Foreign(ctx context.Context) ([]byte, error) {
	marked := false
	for p, err := range s.Client.Scan(ctx, client.Prefix([]byte(prefix))) {
		if err != nil {
			return nil, err
		}
		if string(p.Key) == prefix && strings.HasPrefix(string(p.Value), marker) {
			marked = true
		} else if _, err := decode(p); err != nil || !marked {
			return p.Key, nil
		}
	}
	return nil, nil
}

// Loaded reports whether a Load of this size has finished.
func (s KV) Loaded(ctx context.Context, size Size) (bool, error) {
	p, err := s.Client.Get(ctx, []byte(prefix))
	if errors.Is(err, client.ErrNotFound) {
		return false, nil
	}
	return string(p.Value) == marker+size.String(), err
}

// Load implements Store. It first deletes the rows of earlier runs.
func (s KV) Load(ctx context.Context, size Size) (rows int, err error) {
	if _, err := s.Client.Put(ctx, []byte(prefix), []byte(marker)); err != nil {
		return 0, err
	}
	if err := s.clear(ctx); err != nil {
		return 0, err
	}
	for batch := range size.Rows() {
		if _, err := s.Client.Update(ctx,
			func(_ context.Context, tx *client.Tx) error { write(tx, batch...); return nil }); err != nil {
			return 0, err
		}
		rows += len(batch)
	}
	_, err = s.Client.Put(ctx, []byte(prefix), []byte(marker+size.String()))
	return rows, err
}

// clear deletes the rows in batches, because they can exceed the limits of a transaction.
func (s KV) clear(ctx context.Context) error {
	for rest := allRows; ; {
		last, _, err := client.UpdateValue(ctx, s.Client,
			func(ctx context.Context, tx *client.Tx) (last []byte, _ error) {
				rows, err := scan(ctx, tx, rest, client.Limit(batchRows))
				for _, r := range rows {
					last = r.key()
					tx.Delete(last)
				}
				return last, err
			})
		if err != nil || last == nil {
			return err
		}
		rest.Start = last
	}
}

// Dump implements Store.
func (s KV) Dump(ctx context.Context, visit func(*Row)) error {
	return s.Client.View(ctx, func(ctx context.Context, snapshot *client.Snapshot) error {
		for p, err := range snapshot.Scan(ctx, allRows) {
			if err != nil {
				return err
			}
			r, err := decode(p)
			if err != nil {
				return err
			}
			visit(r)
		}
		return nil
	})
}
