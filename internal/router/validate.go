package router

import (
	"cmp"
	"context"

	"github.com/kvd-db/kvd/internal/router/routing"
	"github.com/kvd-db/kvd/kv"
)

// Validate executes a read-only commit whose reads may span several partitions. Each partition
// validates its reads up to a timestamp that it allocates, so all reads were valid at the lowest of
// those timestamps.
func (r *Router) Validate(ctx context.Context, q kv.Commit) (*kv.Response, *kv.Error) {
	// The partitions need no locks and no common timestamp. If one finds its keys unchanged from
	// q.Start to 10, and the next finds its own unchanged to 12, all were unchanged at 10.
	valid := &kv.Response{}
	r.mu.Lock()
	parts := r.session.Map.Split(&q)
	r.mu.Unlock()
	if parts == nil { // the map does not cover all reads yet
		parts = []kv.Part{{Reads: q.Reads, Spans: q.Spans}}
	}
	for _, p := range parts {
		if err := r.validatePart(ctx, kv.Commit{Start: q.Start, Reads: p.Reads, Spans: p.Spans}, valid); err != nil {
			return nil, err
		}
	}
	return valid, nil
}

// validatePart validates reads that lie in one partition, unless the map is outdated, and lowers the
// timestamp of valid accordingly.
func (r *Router) validatePart(ctx context.Context, left kv.Commit, valid *kv.Response) *kv.Error {
	for len(left.Reads)+len(left.Spans) > 0 {
		key := firstRead(&left)
		location, err := r.Locate(ctx, key)
		if err != nil {
			return err
		}
		here, rest := splitReads(&left, location.Descriptor.Span)
		c := r.NewCall()
		c.Op = routing.Op{Key: key, Request: kv.Request{Commit: &here}}
		a, err := c.Do(ctx)
		if err == nil {
			left = rest
			valid.Timestamp = min(a.Timestamp, cmp.Or(valid.Timestamp, a.Timestamp))
		}
		c.Release()
		if err != nil && err.Kind != kv.WrongPartition { // after another split, retry with the updated map
			return err
		}
	}
	return nil
}

// firstRead returns the key at which the reads of a commit begin. There must be at least one.
func firstRead(q *kv.Commit) kv.Key {
	if len(q.Reads) > 0 {
		return q.Reads[0].Key
	}
	return q.Spans[0].Start
}

// splitReads divides a commit's reads into those within a partition and the rest. A span that
// starts in the partition is cut at the partition's end.
func splitReads(q *kv.Commit, partition kv.Span) (here, rest kv.Commit) {
	here.Start = q.Start
	rest.Start = q.Start
	for _, r := range q.Reads {
		if partition.Contains(r.Key) {
			here.Reads = append(here.Reads, r)
		} else {
			rest.Reads = append(rest.Reads, r)
		}
	}
	for _, s := range q.Spans {
		if partition.Contains(s.Start) {
			here.Spans = append(here.Spans, partition.Clamp(s))
			s.Start = partition.End
		}
		if !s.IsEmpty() {
			rest.Spans = append(rest.Spans, s)
		}
	}
	return here, rest
}
