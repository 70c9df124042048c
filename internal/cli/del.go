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
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

const delLong = `del deletes the given keys in one transaction, and prints whether each one existed.

With --prefix, --from, --to or --all, it deletes the keys in that range, and prints their count.
One transaction deletes up to 10,000 keys or 16 MiB of keys. The nodes delete a larger range in several
transactions, in key order, which may include keys written meanwhile. If del is interrupted, run it again.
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
	if flags.dryRun {
		n, err := d.Count(ctx, r)
		if err != nil {
			return cause(ctx, err)
		}
		return c.deleted(int(n), true)
	}
	var n int64
	var first, last kv.Timestamp // of the acknowledged commits
	defer func() { offerUndo(c, cmd, r, first, last) }()
	err = deleteRange(ctx, d, r, func(batch router.Deletion) {
		touch()
		n += batch.Keys
		first, last = cmp.Or(first, batch.Timestamp), batch.Timestamp
	})
	if err != nil {
		if n > 0 {
			fmt.Fprintf(c.app.err, "%s deleted before the error\n", plural(n, "key"))
		}
		return cause(ctx, err)
	}
	return c.deleted(int(n), false)
}

// deleteRange deletes a range in one transaction if it fits, and otherwise has the nodes delete it in
// batches. It reports each commit.
func deleteRange(ctx context.Context, d opentx.Data, r query.Range, committed func(router.Deletion)) error {
	keys, fits, err := keysOfOneCommit(d.Scan(ctx, r))
	if err != nil || fits && len(keys) == 0 {
		return err
	}
	if fits {
		done, err := d.Delete(ctx, keys...)
		if err == nil {
			committed(router.Deletion{Keys: int64(len(keys)), Timestamp: done.Timestamp})
		}
		return err
	}
	outside, ok := d.(direct)
	if !ok {
		return kv.Errorf(kv.Limit, "the range has more than %d keys or %d bytes of keys: delete it outside a transaction", delKeysMax, delBytesMax)
	}
	return client.Internal.DeleteInBatches(ctx, outside.db, client.Range{Start: keys[0], End: r.End}, committed)
}

// keysOfOneCommit returns the first keys of a scan that fit in one transaction, and whether those are all.
func keysOfOneCommit(pairs iter.Seq2[client.Pair, error]) (keys [][]byte, all bool, _ error) {
	size := 0
	for p, err := range pairs {
		size += len(p.Key)
		if err != nil || len(keys) == delKeysMax || size > delBytesMax {
			return keys, false, err
		}
		keys = append(keys, p.Key)
	}
	return keys, true, nil
}

func (c *invocation) deleted(n int, dryRun bool) error {
	c.note = plural(int64(n), "key")
	return c.one(output.Record{{Name: "count", Value: n}, {Name: "dry_run", Value: dryRun}}, "count")
}
