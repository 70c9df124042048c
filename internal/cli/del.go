package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

const delLong = `del deletes the given keys in one transaction, and prints whether each one existed.

With --prefix, --from, --to or --all, it deletes the keys that are in that range when it starts, and prints
their count. One transaction deletes up to 10,000 keys or 16 MiB of keys. A larger range is deleted in
several transactions, in key order. If del is interrupted, run it again.
On a terminal, --prefix and --all print the command that undoes the deletion.`

// These constants limit the keys that one transaction of a range deletion removes.
const (
	delKeysMax  = 10_000
	delBytesMax = 16 << 20
)

// delFlags holds the flags that select a range to delete.
type delFlags struct {
	rangeFlags
	prefix      string
	all, dryRun bool
}

func newDel(c *invocation) *cobra.Command {
	flags := delFlags{rangeFlags: rangeFlags{deletes: true}}
	cmd := &cobra.Command{
		Use:               "del (KEY... | --prefix PREFIX | --from KEY --to KEY | --all)",
		Short:             "Delete keys; missing keys are not an error",
		Long:              delLong,
		ValidArgsFunction: c.completeKeys,
	}
	f := cmd.Flags()
	flags.addEnds(f)
	f.StringVar(&flags.prefix, "prefix", "", "`PREFIX` delete all keys that begin with this prefix")
	f.BoolVar(&flags.all, "all", false, "delete all keys in the keyspace")
	f.BoolVar(&flags.dryRun, "dry-run", false, "print how many keys would be deleted, without deleting them")
	addConditionFlags(cmd)
	cmd.Args = func(_ *cobra.Command, args []string) error {
		ranged := slices.ContainsFunc([]string{"prefix", "from", "to"}, f.Changed)
		if flags.all && ranged || (flags.all || ranged) == (len(args) > 0) {
			return usage("specify exactly one of: keys, a range, or --all")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if want, err := c.condition(cmd); err != nil {
			return err
		} else if want.Kind != kv.ExpectNothing {
			return c.delIf(cmd, args, want)
		}
		if len(args) == 0 {
			return c.delRange(cmd, &flags)
		}
		keys, err := c.parse(args...)
		if err != nil {
			return err
		}
		if flags.dryRun {
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				return c.countNamed(ctx, db, keys)
			})
		}
		return c.withData(cmd, func(ctx context.Context, d opentx.Data) error { return c.delNamed(ctx, d, keys) })
	}
	return cmd
}

func (c *invocation) delNamed(ctx context.Context, d opentx.Data, keys [][]byte) error {
	existed := existenceInTransaction(ctx, c, d, keys)
	done, err := d.Delete(ctx, keys...)
	if err != nil {
		return err
	}
	return printDeleted(ctx, c, keys, done, existed)
}

func (c *invocation) countNamed(ctx context.Context, db *client.Client, keys [][]byte) error {
	slices.SortFunc(keys, bytes.Compare)
	found, err := c.view(ctx, db, slices.CompactFunc(keys, bytes.Equal), query.Bound{})
	if err != nil {
		return err
	}
	return c.deleted(len(slices.DeleteFunc(found, func(p client.Pair) bool { return p.Version == 0 })), true)
}

func (c *invocation) delRange(cmd *cobra.Command, flags *delFlags) error {
	var prefix []string
	if flags.prefix != "" {
		prefix = []string{flags.prefix}
	}
	r, err := flags.read(c, cmd, prefix)
	if err != nil {
		return err
	}
	r.KeysOnly = true
	ctx, touch, cancel := c.idle(cmd.Context())
	defer cancel()
	d, err := c.data(ctx)
	if err == nil && c.app.session == nil {
		var pinned *client.Client
		pinned, err = pinnedClient(ctx, c)
		d = direct{pinned}
	}
	if err != nil {
		return cause(ctx, err)
	}
	var first, last kv.Timestamp // of the acknowledged commits
	defer func() { offerUndo(c, cmd, r.Start, first, last) }()
	n := 0
	// The scan reads one snapshot, so the deletions do not disturb it. In a transaction, a range
	// that needs a second batch fails before any key is buffered.
	for keys, err := range batches(d.Scan(ctx, r), c.app.session != nil && !flags.dryRun) {
		touch()
		if err == nil && !flags.dryRun {
			var done client.Commit
			if done, err = d.Delete(ctx, keys...); err == nil {
				first, last = cmp.Or(first, done.Timestamp), done.Timestamp
			}
		}
		if err != nil {
			if n > 0 && !flags.dryRun {
				fmt.Fprintf(c.app.err, "%s deleted before the error\n", plural(int64(n), "key"))
			}
			return cause(ctx, err)
		}
		touch()
		n += len(keys)
	}
	return c.deleted(n, flags.dryRun)
}

// batches groups the keys of a scan into batches that fit in one transaction. If single is set, it
// yields an error when the keys need more than one batch.
func batches(pairs iter.Seq2[client.Pair, error], single bool) iter.Seq2[[][]byte, error] {
	return func(yield func([][]byte, error) bool) {
		var keys [][]byte
		size := 0
		for p, err := range pairs {
			full := len(keys) == delKeysMax || size+len(p.Key) > delBytesMax
			if err == nil && full && single {
				err = kv.Errorf(kv.Limit, "the range has more than %d keys or %d bytes of keys: delete it outside a transaction", delKeysMax, delBytesMax)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			if full {
				if !yield(keys, nil) {
					return
				}
				keys, size = nil, 0
			}
			keys, size = append(keys, p.Key), size+len(p.Key)
		}
		if len(keys) > 0 {
			yield(keys, nil)
		}
	}
}

func (c *invocation) deleted(n int, dryRun bool) error {
	c.note = plural(int64(n), "key")
	return c.one(output.Record{{Name: "count", Value: n}, {Name: "dry_run", Value: dryRun}}, "count")
}
