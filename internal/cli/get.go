package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

func newGet(c *invocation) *cobra.Command {
	var bound boundFlags
	var out string
	var forUpdate, expiry bool
	cmd := &cobra.Command{
		Use:               "get KEY...",
		Short:             "Read keys from one consistent snapshot; exit code 3 if a key is missing",
		Args:              atLeastOne("KEY"),
		ValidArgsFunction: c.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := bound.bound()
			if err != nil {
				return err
			}
			keys, err := c.parse(args...)
			switch {
			case err != nil:
				return err
			case out != "" && len(keys) > 1:
				return usage("--out needs exactly one key; use export --to-dir to write several values")
			case expiry && (out != "" || forUpdate):
				return usage("--with-expiry cannot be combined with --out or --for-update")
			case forUpdate && (len(keys) > 1 || b != query.Bound{}):
				return usage("--for-update takes exactly one key, and none of --peek, --at, --stale-by and --max-stale")
			}
			if err := bound.check(cmd.Context(), c); err != nil {
				return err
			}
			if len(keys) > 1 || expiry {
				return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
					return c.getSeveral(ctx, db, keys, b, expiry)
				})
			}
			return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
				p, err := getOne(ctx, c, d, keys[0], b, forUpdate)
				switch {
				case err != nil:
					return withKey(keys[0], err)
				case out != "":
					return c.writeValue(out, p.Value)
				}
				return c.printPair(p)
			})
		},
	}
	bound.add(cmd.Flags())
	bound.addPeek(cmd.Flags())
	addWithExpiry(cmd, &expiry)
	cmd.Flags().BoolVar(&forUpdate, "for-update", false, "in a transaction, make younger writers of the key wait for the commit, for at most 0.2 s")
	cmd.Flags().StringVar(&out, "out", "", "`FILE` write only the exact bytes of the value to this file (- for standard output)")
	return cmd
}

func (c *invocation) writeValue(file string, value []byte) error {
	c.note = plural(int64(len(value)), "byte")
	if file != "-" {
		return interrupt.WriteFile(c.ctx, c.text(file), value, 0o600)
	}
	if c.app.outTTY {
		value = output.Harmless(value)
	}
	_, err := c.app.out.Write(value)
	return err
}

// getSeveral prints the keys that exist in the same form as scan, and returns an error that lists
// the missing keys.
func (c *invocation) getSeveral(
	ctx context.Context, db *client.Client, keys [][]byte, b query.Bound, expiry bool,
) error {
	read := c.view
	if expiry {
		read = c.readWithExpiry
	}
	found, err := read(ctx, db, keys, b)
	if err != nil {
		return err
	}
	l := c.list().Like(withExpiry(pairRecord(client.Pair{}), client.Pair{}, expiry))
	var missing []string
	for i, p := range found {
		if p.Version == 0 {
			missing = append(missing, literal.FormatKey(keys[i]))
		} else if err := l.Row(withExpiry(c.rowOf(p, false), p, expiry)); err != nil {
			return err
		}
	}
	if err := c.listed(l); err != nil || len(missing) == 0 {
		return err
	}
	return kv.Errorf(kv.NotFound, "%s not found: %s", plural(int64(len(missing)), "key"), strings.Join(missing, " "))
}

func (c *invocation) readWithExpiry(
	ctx context.Context, db *client.Client, keys [][]byte, b query.Bound,
) ([]client.Pair, error) {
	if err := outsideTransaction(c, "get --with-expiry"); err != nil {
		return nil, err
	}
	return db.GetMany(ctx, keys, b.Option(), client.WithExpiry())
}

// view reads keys in the open transaction, or from a snapshot if there is none. A missing key has
// version 0.
func (c *invocation) view(ctx context.Context, db *client.Client, keys [][]byte, b query.Bound) ([]client.Pair, error) {
	if c.app.session == nil {
		_, found, err := readSeveral(ctx, db, keys, b)
		return found, err
	}
	if err := c.app.used.add(ctx, db); err != nil {
		return nil, err
	}
	found := make([]client.Pair, len(keys))
	for i, key := range keys {
		var err error
		if found[i], err = c.app.session.In(c.globals.keyspace).Get(ctx, key, b); err != nil &&
			!errors.Is(err, client.ErrNotFound) {
			return nil, err
		}
	}
	return found, nil
}

func pairRecord(p client.Pair) output.Record {
	return output.Record{
		{Name: "key", Value: output.Key(p.Key)},
		{Name: "value", Value: output.Bytes(p.Value)},
		{Name: "version", Value: versionOf(p.Version)},
	}
}

// printPair prints the result of a get. In the table format it prints a row, as scan does.
func (c *invocation) printPair(p client.Pair) error {
	if c.format != output.Table {
		return c.one(pairRecord(p), "value")
	}
	l := c.list()
	if err := l.Row(pairRecord(p)); err != nil {
		return err
	}
	return c.listed(l)
}
