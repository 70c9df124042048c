package router

import (
	"cmp"
	"context"
	"slices"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// ChangesPageBytes is the size of the page that Changes requests from each partition.
const ChangesPageBytes = 1 << 20

// feedOptions asks for lifetimes and for the marks of expiries, if the cluster has them.
func (r *Router) feedOptions() kv.ExpiryOptions {
	return kv.ExpiryOptions{Lifetimes: r.ClusterVersion() >= kv.VersionSafeDefaults}
}

// Changes returns the oldest changes in spans after f.After, in timestamp order, and the timestamp
// up to which they are complete. That is upTo unless a page filled up. If upTo is 0, the leaders
// choose a recent timestamp.
func (r *Router) Changes(
	ctx context.Context, spans []kv.Span, f kv.Feed, upTo kv.Timestamp,
) (all []kv.Changed, complete kv.Timestamp, first *kv.Error) {
	complete = ^kv.Timestamp(0)
	spans = slices.Clone(spans)
	options := r.feedOptions()
	for len(spans) > 0 && first == nil {
		calls := make([]*ClientCall, min(len(spans), parallelMax))
		for i := range calls {
			q := &kv.Scan{Span: spans[i], Timestamp: upTo, Bytes: ChangesPageBytes, Feed: &f, ExpiryOptions: options}
			calls[i] = r.NewCall()
			calls[i].Op = routing.Op{Key: q.Span.Start, Request: kv.Request{Scan: q}}
		}
		r.startAll(ctx, calls)
		for i, c := range calls {
			if a, err := c.Finish(ctx); err != nil {
				first = cmp.Or(first, err)
			} else {
				all, complete = append(all, a.Changes...), min(complete, a.Timestamp)
				if left := rest(spans[i], c.Sent().Scan.Span, nil, false); !left.IsEmpty() {
					spans = append(spans, left)
				}
			}
			c.Release()
		}
		spans = spans[len(calls):]
	}
	if first != nil {
		return nil, 0, first
	}
	// If one partition's page ends at timestamp 10, another's change at 12 must be left out. The
	// first may also have one at 11, or the rest of the same transaction.
	all = slices.DeleteFunc(all, func(c kv.Changed) bool { return c.Version > complete })
	slices.SortStableFunc(all, func(a, b kv.Changed) int { return cmp.Compare(a.Version, b.Version) })
	return all, complete, nil
}
