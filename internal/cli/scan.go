package cli

import (
	"bytes"
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/literal"
)

// rangeFlags holds the flags that select a key range and the timestamp to read it at.
type rangeFlags struct {
	from, to string
	bound    boundFlags
	deletes  bool // an empty bound is an error, because it would widen the deletion
}

func (r *rangeFlags) add(cmd *cobra.Command) {
	r.addEnds(cmd.Flags())
	r.bound.add(cmd.Flags())
}

func (r *rangeFlags) addEnds(f *pflag.FlagSet) {
	f.StringVar(&r.from, "from", "", "`KEY` start the range at this key (inclusive)")
	f.StringVar(&r.to, "to", "", "`KEY` end the range before this key (exclusive)")
}

// read returns the intersection of the optional PREFIX argument and the range given by the flags.
func (r *rangeFlags) read(c *invocation, cmd *cobra.Command, args []string) (out query.Range, err error) {
	if out.Bound, err = r.bound.bound(); err != nil {
		return out, err
	}
	words := []string{"", r.from, r.to}
	copy(words[:1], args)
	keys, err := c.parse(words...)
	if err != nil {
		return out, err
	}
	for i, flag := range []string{"prefix", "from", "to"} {
		if r.deletes && words[i] != "" && len(keys[i]) == 0 { // a notation without bytes, or an empty file
			return out, emptyDeletionBound(flag)
		}
	}
	prefix, from, to := keys[0], keys[1], keys[2]
	if len(prefix) > 0 {
		out.Start = prefix
		out.End = prefixEnd(c, words[0], prefix)
	}
	if bytes.Compare(from, out.Start) > 0 {
		out.Start = from
	}
	if len(to) > 0 && (out.End == nil || bytes.Compare(to, out.End) < 0) {
		out.End = to
	}
	if out.End != nil && bytes.Compare(out.Start, out.End) > 0 {
		return out, usage("the range starts after its end: --from is the lower bound, even with --reverse, and both bounds must fit the prefix")
	}
	return out, r.bound.check(cmd.Context(), c)
}

func newScan(c *invocation) *cobra.Command {
	var flags rangeFlags
	var limit int
	var reverse, keysOnly, expiry bool
	cmd := &cobra.Command{
		Use:               "scan [PREFIX]",
		Short:             "List keys and values in order, from one consistent snapshot",
		Args:              between(0, "[PREFIX]"),
		ValidArgsFunction: c.completeKey,
	}
	flags.add(cmd)
	flags.bound.addPeek(cmd.Flags())
	f := cmd.Flags()
	f.IntVar(&limit, "limit", 0, "`N` maximum number of rows to list; 0 lists all (default: all, or one screen at the prompt)")
	f.BoolVar(&reverse, "reverse", false, "list in descending key order")
	f.BoolVar(&keysOnly, "keys-only", false, "omit the values")
	addWithExpiry(cmd, &expiry)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r, err := flags.read(c, cmd, args)
		if err != nil {
			return err
		}
		if limit < 0 {
			return usage("--limit %d: must be 0 or more", limit)
		}
		r.Limit = limit
		r.Reverse = reverse
		r.KeysOnly = keysOnly
		r.Expiry = expiry
		if err := outsideTransaction(c, "scan --with-expiry"); err != nil && expiry {
			return err
		}
		ctx, touch, cancel := c.idle(cmd.Context())
		defer cancel()
		d, err := c.data(ctx)
		if err == nil {
			row := func(p client.Pair) output.Record { return withExpiry(c.rowOf(p, keysOnly), p, expiry) }
			err = printAll(c, d.Scan(ctx, r), row, touch, func(last, next client.Pair) string {
				if reverse {
					return "--to " + literal.FormatKey(last.Key)
				}
				return "--from " + literal.FormatKey(next.Key)
			})
		}
		return cause(ctx, err)
	}
	return cmd
}

// rowOf returns the output row for one pair of a scan. The raw format omits the version.
func (c *invocation) rowOf(p client.Pair, keysOnly bool) output.Record {
	rec := pairRecord(p)
	switch {
	case keysOnly && c.format == output.Raw:
		return rec[:1]
	case keysOnly:
		return output.Record{rec[0], rec[2]}
	case c.format == output.Raw:
		return rec[:2]
	}
	return rec
}

func newCount(c *invocation) *cobra.Command {
	var flags rangeFlags
	cmd := &cobra.Command{
		Use:               "count [PREFIX]",
		Short:             "Count keys in one consistent snapshot",
		Args:              between(0, "[PREFIX]"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := flags.read(c, cmd, args)
			if err != nil {
				return err
			}
			return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
				n, err := d.Count(ctx, r)
				if err != nil {
					return err
				}
				return c.one(output.Record{{Name: "count", Value: n}}, "count")
			})
		},
	}
	flags.add(cmd)
	flags.bound.addPeek(cmd.Flags())
	return cmd
}
