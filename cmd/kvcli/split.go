package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

const splitLong = `split divides the partition that contains KEY in two, so that a new partition begins at KEY. It copies no
data and does not interrupt clients. If a partition already begins at KEY, split does nothing.

Partitions split automatically when they become large or busy. Split them manually to prepare for an
expected load. Partitions are never merged.`

func newSplit(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "split KEY...",
		Short:             "Split a partition in two at a key",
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
					return usage("a key must be 1 to %d bytes long, got %d: nothing was split", kv.KeyBytesMax, len(key))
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
