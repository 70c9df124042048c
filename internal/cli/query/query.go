// Package query describes the reads that kvcli's flags select. Unlike the options of package client,
// these values can be inspected, which an open transaction needs in order to check and replay a read.
package query

import (
	"context"
	"iter"
	"time"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

// Bound selects the timestamp of a read. The zero value selects the newest state.
type Bound struct {
	At       kv.Timestamp  // exactly at this timestamp
	StaleBy  time.Duration // exactly this long ago
	MaxStale time.Duration // at most this long ago
	Peek     bool          // in a transaction: the commit does not check that the data is unchanged
}

// Option returns the read option for b.
func (b Bound) Option() client.ReadOption {
	if b.MaxStale != 0 {
		return client.WithBound(client.AtMostStale(b.MaxStale))
	}
	return client.WithBound(b.fixed())
}

// SnapshotOption returns the snapshot option for b. It ignores MaxStale, which the newest state meets.
func (b Bound) SnapshotOption() client.SnapshotOption { return client.WithSnapshotBound(b.fixed()) }

func (b Bound) fixed() client.FixedBound {
	switch {
	case b.At != 0:
		return client.At(b.At)
	case b.StaleBy != 0:
		return client.StaleBy(b.StaleBy)
	}
	return client.Strong()
}

// Range selects the keys in [Start, End) and how to scan them. An empty End means no upper bound.
type Range struct {
	Start, End []byte
	Limit      int // 0 means no limit
	Reverse    bool
	KeysOnly   bool
	Expiry     bool // set Pair.Expires
	Bound      Bound
}

// Keys returns the keys that r selects.
func (r Range) Keys() client.Range { return client.Range{Start: r.Start, End: r.End} }

// Options returns the options for a scan of r.
func (r Range) Options() []client.ScanOption {
	opts := []client.ScanOption{r.Bound.Option()}
	if r.Limit > 0 {
		opts = append(opts, client.Limit(r.Limit))
	}
	if r.Reverse {
		opts = append(opts, client.Reverse())
	}
	if r.KeysOnly {
		opts = append(opts, client.KeysOnly())
	}
	if r.Expiry {
		opts = append(opts, client.WithExpiry())
	}
	return opts
}

// Scanner is a client, a transaction or a snapshot.
type Scanner interface {
	Scan(ctx context.Context, r client.Range, opts ...client.ScanOption) iter.Seq2[client.Pair, error]
}

// Scan iterates over the pairs that r selects.
func (r Range) Scan(ctx context.Context, from Scanner) iter.Seq2[client.Pair, error] {
	return from.Scan(ctx, r.Keys(), r.Options()...)
}
