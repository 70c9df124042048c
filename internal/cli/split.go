package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const splitLong = `split divides the partition that contains KEY in two, so that a new partition begins at KEY. It copies no
data and delays requests only briefly. If a partition already begins at KEY, it creates no new one.

Partitions split automatically when they become large or busy. Split them manually to prepare for an
expected load. Such a boundary stays until kvcli merge removes it.`

func newSplit(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "split KEY...",
		Short:             "Split a partition in two at a key",
		Long:              splitLong,
		Args:              atLeastOne("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			return eachBoundary(c, cmd, args, "split",
				func(ctx context.Context, db *client.Client, key []byte) (output.Record, error) {
					sides, err := db.Admin().Split(ctx, key)
					return splitRecord(key, sides), err
				})
		},
	}
}

const mergeLong = `merge joins the partition that begins at KEY and the partition before it into one, with a new ID. If they
are on different nodes, the smaller one moves first. Requests to both wait briefly. All their replicas
must be healthy.

Small, idle partitions merge automatically, except at boundaries that were requested with split or
keyspace create, or that are older than cluster version 10. Hash buckets never merge.`

func newMerge(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "merge KEY...",
		Short:             "Merge the two partitions that meet at a key",
		Long:              mergeLong,
		Args:              atLeastOne("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			return eachBoundary(c, cmd, args, "merged",
				func(ctx context.Context, db *client.Client, key []byte) (output.Record, error) {
					p, err := db.Admin().Merge(ctx, key)
					if err != nil {
						return nil, err
					}
					return output.Record{
						{Name: "key", Value: output.Key(key)},
						{Name: "partition", Value: uint64(p.Descriptor.Partition)},
						{Name: "leader", Value: uint64(p.Leader)},
					}, nil
				})
		},
	}
}

// eachBoundary validates all keys, and then calls change for each and prints its row.
func eachBoundary(
	c *invocation, cmd *cobra.Command, args []string, done string,
	change func(context.Context, *client.Client, []byte) (output.Record, error),
) error {
	keys, err := c.parse(args...)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if len(key) == 0 || len(key) > kv.KeyBytesMax {
			return usage("a key must be 1 to %d bytes long, got %d: nothing was %s", kv.KeyBytesMax, len(key), done)
		}
	}
	l := c.list()
	for _, key := range keys {
		err := c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
			row, err := change(ctx, db, key)
			if err != nil {
				return err
			}
			return l.Row(row)
		})
		if err != nil {
			return errors.Join(err, l.Close())
		}
	}
	return c.listed(l)
}

// splitRecord returns the output row that identifies the partition that begins at key and the
// partition before it.
func splitRecord(key []byte, sides []kv.PartitionInfo) output.Record {
	var before, partition, leader any
	for _, p := range sides {
		before, partition, leader = partition, uint64(p.Descriptor.Partition), uint64(p.Leader)
	}
	return output.Record{
		{Name: "key", Value: output.Key(key)},
		{Name: "partition", Value: partition},
		{Name: "leader", Value: leader},
		{Name: "before", Value: before},
	}
}
