package cli

import (
	"context"
	"errors"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

// existence says whether each key of a del existed. It is nil if that is unknown. Neither way of
// finding out makes the deletion conflict with other writes.
type existence []bool

// existenceInTransaction reads keys that the open transaction is about to delete. It does so only for
// a person, because a script's buffered writes should send no requests.
func existenceInTransaction(ctx context.Context, c *invocation, d opentx.Data, keys [][]byte) (all existence) {
	if c.app.session == nil || c.app.mode != modePrompt && c.format != output.Table {
		return nil
	}
	for _, key := range keys {
		_, err := d.Get(ctx, key, query.Bound{Peek: true})
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return nil
		}
		all = append(all, err == nil)
	}
	return all
}

// existenceBefore reads the state that a commit has replaced. A failure does not fail the command,
// because the keys are deleted.
func existenceBefore(ctx context.Context, c *invocation, keys [][]byte, done client.Commit) (all existence) {
	db, _ := c.client(ctx) // the deletion has opened it
	pairs, err := db.GetMany(withTrace(ctx, nil), keys, client.WithBound(client.At(done.Timestamp-1)))
	if err != nil {
		warnf(c, "the deletion succeeded, but whether the keys existed is unknown: %s", kv.AsError(err).Quote())
	}
	for _, p := range pairs {
		all = append(all, p.Version != 0)
	}
	return all
}

// printDeleted prints the result of deleting named keys. existed is from existenceInTransaction.
func printDeleted(ctx context.Context, c *invocation, keys [][]byte, done client.Commit, existed existence) error {
	if c.format == output.Raw {
		return c.written(keys[0], done)
	}
	committed := done.Timestamp != client.Buffered
	if committed {
		existed = existenceBefore(ctx, c, keys, done)
	}
	record := func(i int) output.Record {
		rec := writtenRecord(keys[i], done)
		if existed != nil {
			return append(rec, output.Field{Name: "existed", Value: existed[i]})
		} else if committed {
			return append(rec, output.Field{Name: "existed"})
		}
		return rec
	}
	if len(keys) == 1 {
		return c.one(record(0), "")
	}
	l := c.list()
	for i := range keys {
		if err := l.Row(record(i)); err != nil {
			return err
		}
	}
	return c.listed(l)
}
