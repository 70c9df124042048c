package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/literal"
)

func newAppend(c *invocation) *cobra.Command {
	var flags lifetimeFlags
	var file valueFile
	cmd := &cobra.Command{
		Use:   "append PREFIX (VALUE | --value-file FILE)",
		Short: "Create a key that sorts after all earlier appends to a prefix",
		Long: `append stores VALUE under PREFIX followed by a versionstamp of the commit, and prints that key. With -o raw,
it prints the key as --notation reads it. It needs a range keyspace.

In a transaction, commit prints the keys. They are unknown before that, so a command that scans as far as
the transaction's own append fails.`,
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			words, err := file.parse(c, args)
			if err = cmp.Or(err, flags.check(cmd)); err != nil {
				return err
			}
			return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
				opts, err := flags.options(ctx, c)
				if err != nil {
					return err
				}
				done, err := d.Append(ctx, words[0], words[1], opts...)
				if err != nil {
					return err
				}
				if done.Timestamp == client.Buffered {
					return c.event(output.Record{
						{Name: "prefix", Value: output.Key(words[0])}, {Name: "buffered", Value: true},
					})
				}
				key := done.Appended()[0]
				if c.format == output.Raw { // a shell variable cannot hold the key's zero bytes
					return c.one(output.Record{{Name: "key", Value: literal.FormatKey(key)}}, "key")
				}
				return c.written(key, done)
			})
		},
	}
	flags.addForNewKey(cmd)
	file.add(cmd)
	return cmd
}

// withAppended adds the keys of a commit's appends to its record, if it has any.
func (c *invocation) withAppended(rec output.Record, done client.Commit) output.Record {
	var keys []output.Record
	for _, key := range done.Appended() {
		if c.format == output.Table { // a line for each key, because a table truncates a list
			rec = append(rec, output.Field{Name: "appended", Value: output.Key(key)})
		} else {
			keys = append(keys, output.Record{{Name: "key", Value: output.Key(key)}})
		}
	}
	if keys == nil {
		return rec
	}
	return append(rec, output.Field{Name: "appended", Value: keys})
}
