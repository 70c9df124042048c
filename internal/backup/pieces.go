package backup

import (
	"context"
	"encoding/binary"

	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

// changes requests one page of changes. The response omits a revision that exceeds the page
// (rule R35), which could also exceed the node's memory budget.
func (c cluster) changes(ctx context.Context, k kv.Keyspace, q kv.Changes) (*kv.RevisedAnswer, error) {
	q.Bounded = true
	return c.revisioned(ctx, k, &kv.RevisionedRequest{Changes: &q})
}

// readOmitted passes the changes of an omitted revision to each, in the order of their transaction.
func (c cluster) readOmitted(
	ctx context.Context, k kv.Keyspace, omitted *kv.RevisedAnswer, each func(record) error,
) error {
	const rankBytes = 8
	keys, err := c.keys.ephemeral()
	if err != nil {
		return err
	}
	ranked := c.newSorter(keys, takeNewer)
	defer ranked.discard()
	ask := func(q *kv.Changes) (*kv.RevisedAnswer, error) {
		return c.revisioned(ctx, k, &kv.RevisionedRequest{Changes: q})
	}
	err = router.ReadPieces(omitted, ask, func(rank uint64, change *kv.Change) error {
		x := record{KeyValue: change.KeyValue, deleted: change.Deleted}
		x.Key = append(binary.BigEndian.AppendUint64(nil, rank), x.Key...)
		return ranked.add(ctx, x)
	})
	if err != nil {
		return err
	}
	return ranked.each(ctx, func(x *record) error {
		x.Key = x.Key[rankBytes:]
		return each(*x)
	})
}
