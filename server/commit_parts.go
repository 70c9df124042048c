package server

import (
	"cmp"
	"context"
	"strconv"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/client/session"
	"github.com/kvd-db/kvd/kv"
)

// joinParts puts all that a commit reads and writes into its body, for the router to part by the partitions of today: those
// that the caller knows may have split since.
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
			return &kv.Error{Kind: kv.Invalid, Key: key, Message: "a key is written in two parts of a commit: write it once"}
		}
		seen[string(key)] = true
	}
	return nil
}

// sums are the results of a commit's adds. They are read if the keys lie in several partitions: the answer lacks them then. There are
// none if they cannot be read, since the commit has happened all the same.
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

// validateApart is a commit without writes whose reads lie in several partitions. Each validates its own up to a timestamp that
// it draws, so all were valid at the least of these.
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
		if err != nil && err.Kind != kv.WrongPartition { // else it was split again, and the map knows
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

// partReads takes from a commit the keys that lie in a partition, and of the spans that begin there what lies in it.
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
