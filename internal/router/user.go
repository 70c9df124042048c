package router

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/internal/wire"
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

// This file has the requests that a restricted user sends instead of reading keys that its grants
// may not cover.

// IsUser reports whether nodes check this router's requests against a user's grants, which is the
// case if it has a gate, or uses TLS and does not run inside a node.
func (r *Router) IsUser() bool {
	return r.config.Gate != nil || r.config.Certs != nil && r.config.Local == nil
}

// emptyScan returns a scan that reads nothing, so every user may send it. It still needs a leader,
// which obtains a timestamp for it.
func emptyScan(at kv.Key) *kv.Scan { return &kv.Scan{Span: kv.Span{Start: at, End: at}} }

// NewTimestamp obtains a new timestamp through one of the keyspace's partition leaders.
func (r *Router) NewTimestamp(ctx context.Context, k kv.Keyspace, m *Meter) (kv.Timestamp, *kv.Error) {
	c, at := r.NewCall(), k.FullKey([]byte{0})
	defer c.Release()
	c.Meter = m
	c.Op = routing.Op{Key: at, Request: kv.Request{Scan: emptyScan(at)}}
	a, err := c.Do(ctx)
	if err != nil {
		return 0, err
	}
	return a.Timestamp, nil
}

// ExpiryEntries iterates over pages of the kv.KeyspaceExpiry entries at a timestamp. One node
// filters them to the keys that this user may read, so a page may be empty. If that node fails, the
// iteration restarts at the next node, so entries may repeat. An error ends the iteration.
func (r *Router) ExpiryEntries(ctx context.Context, at kv.Timestamp) iter.Seq2[[]*kvpb.Pair, *kv.Error] {
	return func(yield func([]*kvpb.Pair, *kv.Error) bool) {
		err := errNoAddresses()
		for _, address := range r.addresses() {
			if err = r.expiryEntriesAt(ctx, address, at, yield); err == nil {
				return
			}
			if err.Kind != kv.Unavailable && err.Kind != kv.Closed {
				break
			}
		}
		yield(nil, err)
	}
}

func (r *Router) expiryEntriesAt(
	ctx context.Context, address string, at kv.Timestamp, yield func([]*kvpb.Pair, *kv.Error) bool,
) *kv.Error {
	l, bad := r.link(linkKey{address: address})
	if bad != nil {
		return bad
	}
	l.calls.Add(1)
	defer l.calls.Add(-1)
	connected := l.connect(ctx)
	if !connected {
		return l.whyNotConnected()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pages, err := kvpb.NewKVClient(l.conn).Scan(wire.Announce(ctx), &kvpb.ScanRequest{
		Keyspace:  kv.KeyspaceExpiry,
		Timestamp: uint64(at),
	})
	for err == nil {
		var page *kvpb.ScanPage
		page, err = pages.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			if !yield(page.GetPairs(), nil) {
				return nil
			}
		}
	}
	return wire.FromStatus(err)
}
