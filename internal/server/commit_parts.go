package server

import (
	"context"
	"strconv"

	"github.com/kvd-db/kvd/internal/router"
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
