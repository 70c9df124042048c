package cli

import (
	"context"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

// outsideTransaction returns an error if a transaction is open, because what would not be part of it.
func outsideTransaction(c *invocation, what string) error {
	if s := c.app.session; s != nil {
		return usage("%s cannot run in a transaction: commit or rollback (%s) first", what, s.Name())
	}
	return nil
}

// printAll prints the elements of a sequence as they arrive, so those received before an error are
// still printed. It calls touch for each. If the screen is full, it stops reading, and prints the flag
// that resume returns for the rows on both sides of the cut.
func printAll[T any](
	c *invocation, all iter.Seq2[T, error], row func(T) output.Record, touch func(), resume func(last, next T) string,
) error {
	var last T
	l := c.list().Like(row(last))
	var failed error
	for x, err := range all {
		if err == nil && c.screen.rows > 0 && l.Rows() == c.screen.rows {
			err = c.listed(l)
			next := resume(last, x)
			if c.app.defaults.literal {
				next += " --notation"
			}
			c.printNotice("more rows follow: continue with " + next + ", or list all with --limit 0")
			return err
		}
		if err == nil {
			touch()
			last = x
			err = l.Row(row(x))
		}
		failed = err
		if err != nil {
			break
		}
	}
	if err := c.listed(l); failed == nil {
		failed = err
	}
	return failed
}

// browseFlags holds the flags that list and history share.
type browseFlags struct {
	bound boundFlags
	query.Range
}

func (b *browseFlags) add(cmd *cobra.Command) {
	b.bound.add(cmd.Flags())
	cmd.Flags().IntVar(&b.Limit, "limit", 0, "`N` maximum number of rows to list; 0 lists all (default: all, or one screen at the prompt)")
	cmd.Flags().BoolVar(&b.KeysOnly, "keys-only", false, "omit the values")
}

// run checks the flags and calls print, which must call touch after each row.
func (b *browseFlags) run(
	c *invocation, cmd *cobra.Command, print func(ctx context.Context, db *client.Client, touch func()) error,
) (err error) {
	if err := outsideTransaction(c, cmd.Name()); err != nil {
		return err
	}
	if b.Limit < 0 {
		return usage("--limit %d: must be 0 or more", b.Limit)
	}
	if b.Bound, err = b.bound.bound(); err != nil {
		return err
	}
	if err := b.bound.check(cmd.Context(), c); err != nil {
		return err
	}
	ctx, touch, cancel := c.idle(cmd.Context())
	defer cancel()
	db, err := c.client(ctx)
	if err == nil {
		err = print(ctx, db, touch)
	}
	return cause(ctx, err)
}

// startBefore makes the command read just before a version.
func (b *browseFlags) startBefore(version string) error {
	if b.bound != (boundFlags{}) {
		return usage("--before cannot be combined with --at, --stale-by or --max-stale")
	}
	t, err := parseFirstTimestamp(version)
	b.bound.at = max(t-1, 1).String()
	return err
}

func newList(c *invocation) *cobra.Command {
	var flags browseFlags
	var delimiter, after string
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List one level of a key hierarchy, like the entries of a directory",
		Long: `list prints the keys that begin with PREFIX and have no delimiter after it. All other keys with PREFIX are
combined into one row for each distinct part up to the delimiter. Such a row has prefix set to true, and the
keys below it are not read.`,
		Args:              between(0, "[PREFIX]"),
		ValidArgsFunction: c.completeKey,
	}
	flags.add(cmd)
	cmd.Flags().StringVar(&delimiter, "delimiter", "/", "`TEXT` that separates the levels")
	cmd.Flags().StringVar(&after, "after", "", "`KEY` continue after this row of an earlier listing")
	cmd.Flags().BoolVar(&flags.Reverse, "reverse", false, "list in descending key order")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var words [3][]byte // the delimiter, the row to continue after, and the prefix
		for i, text := range append([]string{delimiter, after}, args...) {
			var err error
			if words[i], err = c.parseKeyInline(text); err != nil {
				return err
			}
		}
		row := func(e client.Entry) output.Record {
			rec := c.rowOf(e.Pair, flags.KeysOnly)
			switch {
			case c.format == output.Raw && e.IsPrefix:
				return rec[:1]
			case c.format == output.Raw:
				return rec
			}
			for i := 1; e.IsPrefix && i < len(rec); i++ {
				rec[i].Value = nil
			}
			return append(rec, output.Field{Name: "prefix", Value: e.IsPrefix})
		}
		return flags.run(c, cmd, func(ctx context.Context, db *client.Client, touch func()) error {
			opts := append(flags.Options(), client.StartAfter(words[1]))
			return printAll(c, db.List(ctx, words[2], words[0], opts...), row, touch,
				func(last, _ client.Entry) string { return "--after " + literal.FormatKey(last.Key) })
		})
	}
	return cmd
}

func newHistory(c *invocation) *cobra.Command {
	var flags browseFlags
	cmd := &cobra.Command{
		Use:   "history KEY",
		Short: "List the writes and deletions of a key, newest first",
		Long: `history lists the versions of KEY as far back as the keyspace's retention, and ends with the value that the
key had then. With --at, it starts with the version that was current at that time. To page through a
long history, pass --limit, and then the last version of each page to --before, until a page is empty.`,
		Args:              exactly("KEY"),
		ValidArgsFunction: c.completeKey,
	}
	flags.add(cmd)
	before := cmd.Flags().String("before", "", "`T` list only the versions older than this one, to continue an earlier listing")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		words, err := c.parse(args[0])
		if err == nil && *before != "" {
			err = flags.startBefore(*before)
		}
		if err == nil {
			err = c.checkTime(cmd.Context(), *before)
		}
		if err != nil {
			return err
		}
		row := func(v client.Version) output.Record {
			rec := output.Record{{Name: "version", Value: v.Timestamp}, {Name: "deleted", Value: v.Deleted}}
			switch {
			case flags.KeysOnly:
				return rec
			case v.Deleted:
				return append(rec, output.Field{Name: "value"})
			}
			return append(rec, output.Field{Name: "value", Value: output.Bytes(v.Value)})
		}
		return flags.run(c, cmd, func(ctx context.Context, db *client.Client, touch func()) error {
			err := printAll(c, db.History(ctx, words[0], flags.Options()...), row, touch,
				func(last, _ client.Version) string { return fmt.Sprintf("--before %d", last.Timestamp) })
			if *before != "" && kv.KindOf(err) == kv.TooOld {
				c.printNotice("no version before " + *before + " is retained")
				return nil
			}
			return err
		})
	}
	return cmd
}
