package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

const splitLong = `split cuts the partition that holds KEY in two, so that a new one begins at KEY. No data is
copied, and clients go on. If a partition begins there already, nothing is done.

Partitions split by themselves when they are large or busy. Do it by hand before a load that
you know is coming. Partitions are never merged.`

func newSplit(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "split KEY...",
		Short:             "Cut a partition in two at a key",
		Long:              splitLong,
		Args:              atLeastOne("KEY"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			keys, err := c.parse(args...)
			if err != nil {
				return err
			}
			for _, key := range keys { // validate all keys first, as a split cannot be undone
				if len(key) == 0 || len(key) > kv.KeyBytesMax {
					return usage("a key has 1 to %d bytes, not %d: nothing was split", kv.KeyBytesMax, len(key))
				}
			}
			l := c.list()
			for _, key := range keys {
				err := c.withStore(cmd, func(ctx context.Context, s store.Store) error {
					sides, err := s.Split(ctx, key)
					if err != nil {
						return err
					}
					return l.Row(splitRecord(key, sides))
				})
				if err != nil {
					return errors.Join(err, l.Close())
				}
			}
			return c.listed(l)
		},
	}
}

// splitRecord returns the output row that identifies the partition that begins at key and the
// partition before it.
func splitRecord(key []byte, sides []kv.PartitionInfo) output.Record {
	var before, partition, leader any
	for _, p := range sides {
		before, partition, leader = partition, uint64(p.Descriptor.Partition), uint64(p.Leader)
	}
	return output.Record{
		{Name: "key", Value: output.Bytes(key)},
		{Name: "partition", Value: partition},
		{Name: "leader", Value: leader},
		{Name: "before", Value: before},
	}
}
