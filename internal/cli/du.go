package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
)

const duLong = `du prints about how many keys begin with PREFIX, and the size of those keys and their current values,
before compression and replication. Each partition counts its part, unless that is large enough to extrapolate
from samples. If sampled is false, the number of keys is exact.`

func newDu(c *invocation) *cobra.Command {
	var flags rangeFlags
	cmd := &cobra.Command{
		Use:               "du [PREFIX]",
		Short:             "Estimate the number and the size of keys, without transferring them",
		Long:              duLong,
		Args:              between(0, "[PREFIX]"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := outsideTransaction(c, "du"); err != nil {
				return err
			}
			r, err := flags.read(c, cmd, args)
			if err != nil {
				return err
			}
			return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				size, err := db.EstimateSize(ctx, r.Keys())
				if err != nil {
					return err
				}
				return c.one(output.Record{
					{Name: "keys", Value: size.Keys},
					{Name: "bytes", Value: output.Size(size.Bytes)},
					{Name: "sampled", Value: size.Sampled},
				}, "bytes")
			})
		},
	}
	flags.addEnds(cmd.Flags())
	return cmd
}
