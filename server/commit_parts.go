package server

import (
	"context"
	"strconv"

	"github.com/kvd-db/kvd/client/router"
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

// sumsAt reads the results of a commit's adds: the answer to one over several partitions does not have them. It returns none if
// they cannot be read, since the commit has happened all the same.
func (svc *kvService) sumsAt(ctx context.Context, writes []kv.Write, at kv.Timestamp) []int64 {
	var keys []kv.Key
	for i := range writes {
		if writes[i].Kind == kv.WriteAdd {
			keys = append(keys, writes[i].Key)
		}
	}
	if len(keys) == 0 {
		return nil
	}
	found, _, failed := svc.server.router.ReadMany(ctx, keys, router.From{At: at})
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
