package cli

import (
	"context"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const hotLong = `hot lists the keys that received the most requests in the last 15 to 20 seconds, among those that you may
read. With --keyspace, it lists only that keyspace, which may be an internal one. For the busiest partitions,
run kvcli partitions --hot.

The rates are estimated from each node's sample, so a key with less than about 1% of its node's reads or writes
may be missing. A request counts for one random key of its own, and a scan for its first key. Keys that agree in
about their first 90 bytes share a row, which is marked as truncated.`

func newHot(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use: "hot", Short: "List the keys that receive the most requests", Long: hotLong, Args: exactly(),
	}
	limit := cmd.Flags().Uint("limit", topDefault, "`N` maximum number of keys to list; 0 lists all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
			told, err := hotReports(ctx, c, db)
			if err != nil {
				return err
			}
			only := cmd.Flags().Changed("keyspace")
			listed := map[kv.KeyspaceID]kv.Keyspace{}
			for _, k := range told.Topology.Keyspaces {
				if only && k.Name == c.globals.keyspace || !only && !k.Own() {
					listed[k.ID] = k
				}
			}
			if only && len(listed) == 0 {
				return kv.Errorf(kv.NotFound, "the nodes know no keyspace %q", c.globals.keyspace)
			}
			l := c.list().Like(hotRecord(kv.HotKey{}, kv.Keyspace{}, nil))
			for _, x := range kv.HottestKeys(told.Nodes...) {
				if k, ok := listed[x.Key.Keyspace()]; ok && (*limit == 0 || uint(l.Rows()) < *limit) {
					if err := l.Row(hotRecord(x, k, told.Topology.Partitions)); err != nil {
						return err
					}
				}
			}
			return c.listed(l)
		})
	}
	return cmd
}

// hotReports asks all nodes for their hot keys, and warns of those that send no report.
func hotReports(ctx context.Context, c *invocation, db *client.Client) (*client.Local, error) {
	told, err := db.Admin().HotKeys(ctx)
	if err != nil {
		return nil, err
	}
	return told, checkReports(c, told, "its hot keys")
}

// checkReports warns of the nodes that have not reported something, and fails if none has.
func checkReports(c *invocation, told *client.Local, what string) error {
	if len(told.Nodes) == 0 {
		return kv.Errorf(kv.Unavailable, "no node reported %s: the nodes are slow to respond", what)
	}
	for _, n := range told.Topology.Nodes {
		if !n.Replaced && !slices.ContainsFunc(told.Nodes, func(a *kv.NodeStatus) bool { return a.Info.ID == n.ID }) {
			warnf(c, "node %d at %q does not respond: its requests are not counted", n.ID, n.Address)
		}
	}
	return nil
}

func hotRecord(x kv.HotKey, k kv.Keyspace, all []kv.PartitionInfo) output.Record {
	var partition kv.PartitionID
	for _, p := range all {
		if p.Descriptor.Keyspace == k.ID && p.Descriptor.Span.Contains(x.Key) {
			partition = p.Descriptor.Partition
		}
	}
	return output.Record{
		{Name: "keyspace", Value: k.Name},
		{Name: "key", Value: output.Key(k.UserKey(x.Key))},
		{Name: "partition", Value: known(partition)},
		{Name: "reads_per_second", Value: math.Round(10*x.Reads) / 10},
		{Name: "writes_per_second", Value: math.Round(10*x.Writes) / 10},
		{Name: "truncated", Value: x.Truncated},
	}
}
