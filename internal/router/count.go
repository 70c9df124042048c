package router

import (
	"context"
	"sync"

	"github.com/kvd-db/kvd/kv"
)

// Size is the number of keys in a range, and the bytes of those keys and their values.
type Size struct {
	Keys, Bytes int64
	Sampled     bool // a part of the figures is extrapolated from samples
}

func (s *Size) add(o Size) {
	s.Keys += o.Keys
	s.Bytes += o.Bytes
	s.Sampled = s.Sampled || o.Sampled
}

// Count returns the number of keys that match q, and the timestamp at which they were counted.
func (r *Router) Count(ctx context.Context, q ScanQuery) (int64, kv.Timestamp, *kv.Error) {
	size, at, err := r.countPresent(ctx, q)
	return size.Keys, at, err
}

// EstimateSize is like Count, but also returns the bytes, and lets leaders use their samples (rule S27).
func (r *Router) EstimateSize(ctx context.Context, q ScanQuery) (Size, *kv.Error) {
	if err := r.RequireUpgrade(ctx, "estimating a size"); err != nil {
		return Size{}, err
	}
	q.estimate = true
	size, _, err := r.countPresent(ctx, q)
	if err != nil {
		return Size{}, err
	}
	size.Bytes -= size.Keys * int64(len(q.Keyspace.FullKey(nil))) // the leaders have measured full keys
	return size, nil
}

// countPresent is like count, and starts over for as long as it meets overdue keys.
func (r *Router) countPresent(ctx context.Context, q ScanQuery) (size Size, at kv.Timestamp, err *kv.Error) {
	if !r.startsOver(q.From) {
		return r.count(ctx, q)
	}
	q.Present = true
	err = r.untilSwept(ctx, func() (err *kv.Error) {
		size, at, err = r.count(ctx, q)
		return err
	})
	return size, at, err
}

func (r *Router) count(ctx context.Context, q ScanQuery) (Size, kv.Timestamp, *kv.Error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	q.Limit = 0
	var (
		mu    sync.Mutex
		total Size
		first *kv.Error
		at    = q.At
		work  = slots{free: make(chan struct{}, parallelMax)}
	)
	for i, span := range r.spans(&q) {
		if i == 0 && at == 0 {
			p := r.fetch(ctx, &q, span, 0, 0, true).page(ctx)
			if p.err != nil {
				return Size{}, 0, p.err
			}
			at = p.at
			total = p.size
			span = p.rest
		}
		if i == 0 {
			hold := r.Hold(at)
			defer hold.Release()
		}
		work.Go(func() {
			n, err := r.countSpan(ctx, &q, span, at)
			mu.Lock()
			defer mu.Unlock()
			total.add(n)
			if err != nil && first == nil {
				first = err
				cancel()
			}
		})
	}
	work.wg.Wait()
	return total, at, first
}

func (r *Router) countSpan(ctx context.Context, q *ScanQuery, s kv.Span, at kv.Timestamp) (total Size, err *kv.Error) {
	for !s.IsEmpty() {
		p := r.fetch(ctx, q, s, at, 0, true).page(ctx)
		if p.err != nil {
			return Size{}, p.err
		}
		total.add(p.size)
		s = p.rest
	}
	return total, nil
}
