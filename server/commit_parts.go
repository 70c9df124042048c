package server

import (
	"cmp"
	"context"
	"strconv"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// joinParts merges the parts of a commit into its main reads and writes, so that the router can
// divide them by the current partitions. The partitions that the caller knows may have split since.
func joinParts(q *kv.Commit) *kv.Error {
	if len(q.Parts) == 0 {
		return nil
	}
	for _, p := range q.Parts {
		q.Reads, q.Spans, q.Writes = append(q.Reads, p.Reads...), append(q.Spans, p.Spans...), append(q.Writes, p.Writes...)
	}
	q.Parts = nil
	seen := make(map[string]bool, len(q.Writes))
	for i := range q.Writes {
		key := q.Writes[i].Key
		if seen[string(key)] {
			return &kv.Error{Kind: kv.Invalid, Key: key, Message: "a key is written in two parts of the commit: write each key only once"}
		}
		seen[string(key)] = true
	}
	return nil
}

// sums returns the results of a commit's adds. The response of a cross-partition commit lacks them,
// so they are then read at the commit timestamp. If that read fails, sums returns nil rather than
// an error, because the commit has succeeded.
func (svc *kvService) sums(ctx context.Context, writes []kv.Write, a *kv.Response) []int64 {
	var keys []kv.Key
	for i := range writes {
		if writes[i].Kind == kv.WriteAdd {
			keys = append(keys, writes[i].Key)
		}
	}
	if len(keys) == len(a.Sums) {
		return a.Sums
	}
	found, _, failed := svc.server.router.ReadMany(ctx, keys, router.From{At: a.Timestamp})
	if failed != nil {
		return nil
	}
	sums := make([]int64, len(found))
	for i, f := range found {
		var err error
		if sums[i], err = strconv.ParseInt(string(f.Row.Value), 10, 64); err != nil {
			return nil
		}
	}
	return sums
}

// validateByPartition executes a read-only commit whose reads span several partitions. Each
// partition validates its reads up to a timestamp that it allocates, so all reads were valid at the
// lowest of those timestamps.
func (svc *kvService) validateByPartition(ctx context.Context, left kv.Commit) (*kv.Response, *kv.Error) {
	valid := &kv.Response{}
	for len(left.Reads)+len(left.Spans) > 0 {
		key := firstRead(&left)
		location, err := svc.server.router.Locate(ctx, key)
		if err != nil {
			return nil, err
		}
		here, rest := splitReads(&left, location.Descriptor.Span)
		c := svc.server.router.NewCall()
		c.Op = session.Op{Key: key, Request: kv.Request{Commit: &here}}
		a, err := c.Do(ctx)
		if err == nil {
			left, valid.Timestamp = rest, min(a.Timestamp, cmp.Or(valid.Timestamp, a.Timestamp))
		}
		c.Release()
		if err != nil && err.Kind != kv.WrongPartition { // after another split, retry with the updated map
			return nil, err
		}
	}
	return valid, nil
}

func firstRead(q *kv.Commit) kv.Key {
	if len(q.Reads) > 0 {
		return q.Reads[0].Key
	}
	return q.Spans[0].Start
}

// splitReads divides a commit's reads into those within a partition and the rest. A span that
// starts in the partition is cut at the partition's end.
func splitReads(q *kv.Commit, partition kv.Span) (here, rest kv.Commit) {
	here.Start, rest.Start = q.Start, q.Start
	for _, r := range q.Reads {
		if partition.Contains(r.Key) {
			here.Reads = append(here.Reads, r)
		} else {
			rest.Reads = append(rest.Reads, r)
		}
	}
	for _, s := range q.Spans {
		if partition.Contains(s.Start) {
			here.Spans, s.Start = append(here.Spans, partition.Clamp(s)), partition.End
		}
		if !s.IsEmpty() {
			rest.Spans = append(rest.Spans, s)
		}
	}
	return here, rest
}
