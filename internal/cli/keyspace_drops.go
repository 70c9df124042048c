package cli

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

func newForceDrop(c *invocation) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "force-drop NAME",
		Short: "Delete a dropped keyspace without waiting for its transactions",
		Long: `force-drop completes a drop that kvcli status reports as waiting. It never affects an existing keyspace,
even one with the same name. Transactions that also wrote to other keyspaces may be left partially
applied; lost-writes lists the writes that were not applied.`,
		Args:              exactly("NAME"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !yes {
				if err := c.confirm(fmt.Sprintf("the outcomes of the transactions of keyspace %q", args[0]),
					"name", args[0], "forced"); err != nil {
					return err
				}
			}
			return c.withAdmin(cmd, func(ctx context.Context, admin *client.Admin) error {
				if err := admin.ForceDrop(ctx, args[0]); err != nil {
					return err
				}
				return c.one(output.Record{{Name: "name", Value: args[0]}, {Name: "forced", Value: true}}, "name")
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}

func newLostWrites(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "lost-writes",
		Short: "List the writes of transactions whose outcome was lost with a dropped keyspace",
		Long: `lost-writes lists the writes that the cluster saved from transactions left undecided by a forced drop, or by
a drop in an earlier release. The write field is one of:
  put, add, append, delete  this write was not applied, although others of the transaction may have been
  applied                   the transaction was applied in all remaining keyspaces, although it may have
                            failed; key is its first write
Repair the data as your application requires, then run dismiss-writes with the last seq.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var t *kv.Topology
			err := c.withClient(cmd, func(ctx context.Context, db *client.Client) (err error) {
				t, err = db.Admin().Topology(ctx, "")
				return err
			})
			if err != nil {
				return err
			}
			l := c.list().Like(lostRecord(t, &kv.LostWrite{}))
			for after := uint64(0); ; {
				var page []kv.LostWrite
				err := c.withAdmin(cmd, func(ctx context.Context, admin *client.Admin) (err error) {
					page, err = admin.LostWrites(ctx, after)
					return err
				})
				if err != nil {
					return err
				}
				if len(page) == 0 {
					return c.listed(l)
				}
				for i := range page {
					if err := l.Row(lostRecord(t, &page[i])); err != nil {
						return err
					}
				}
				after = page[len(page)-1].Seq
			}
		},
	}
}

func lostRecord(t *kv.Topology, w *kv.LostWrite) output.Record {
	in, key, _ := userSpan(t, kv.Span{Start: w.Key.Named()})
	write, value := "applied", any(nil)
	switch w.Kind {
	case kv.WritePut:
		write, value = "put", output.Bytes(w.Value)
		if w.Key.IsPlaceholder() {
			write = "append"
		}
	case kv.WriteAdd:
		write, value = "add", output.Bytes(w.Value)
	case kv.WriteDelete:
		write = "delete"
	}
	return output.Record{
		{Name: "seq", Value: w.Seq},
		{Name: "id", Value: w.ID.String()},
		{Name: "at", Value: time.UnixMilli(w.AsOf.UnixMillis())},
		{Name: "dropped_id", Value: uint32(w.Dropped)},
		{Name: "write", Value: write},
		{Name: "keyspace", Value: in},
		{Name: "key", Value: output.Key(key)},
		{Name: "value", Value: value},
	}
}

func newDismiss(c *invocation) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:               "dismiss-writes SEQ",
		Short:             "Delete the saved lost writes up to and including SEQ, so that they are no longer reported",
		Args:              exactly("SEQ"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			through, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || through == 0 {
				return usage("%q is not a sequence number: use a seq value from kvcli keyspace lost-writes", args[0])
			}
			if !yes {
				if err := c.confirm(fmt.Sprintf("the saved writes through %d", through),
					"seq", args[0], "dismissed"); err != nil {
					return err
				}
			}
			return c.withAdmin(cmd, func(ctx context.Context, admin *client.Admin) error {
				if err := admin.DismissLostWrites(ctx, through); err != nil {
					return err
				}
				return c.one(output.Record{{Name: "dismissed_through", Value: through}}, "dismissed_through")
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return cmd
}
