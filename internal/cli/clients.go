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

const clientsLong = `clients lists who uses the cluster, busiest first, with one row for each user and keyspace. A client without a
user is listed by its address. With --keyspace, it lists only that keyspace.

The rates cover the last five to ten seconds, and the totals the time since each node started. Bytes are those
of keys and values. limited counts the requests and connections that a limit delayed or refused. A connection
belongs to a keyspace only on an etcd port; the others are in the user's row without a keyspace.`

func newClients(c *invocation) *cobra.Command {
	cmd := &cobra.Command{Use: "clients", Short: "List requests, bytes, errors and connections by user and keyspace", Long: clientsLong, Args: exactly()}
	limit := cmd.Flags().Uint("limit", 0, "`N` maximum number of rows to list; 0 lists all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.withAdmin(cmd, func(ctx context.Context, admin *client.Admin) error {
			told, err := admin.Clients(ctx)
			if err != nil {
				return err
			}
			if err := checkReports(c, told, "its clients"); err != nil {
				return err
			}
			warnOfUnaudited(c, told.Nodes)
			only := cmd.Flags().Changed("keyspace")
			if only &&
				!slices.ContainsFunc(told.Topology.Keyspaces,
					func(k kv.Keyspace) bool { return k.Name == c.globals.keyspace }) {
				return kv.Errorf(kv.NotFound, "the nodes know no keyspace %q", c.globals.keyspace)
			}
			l := c.list().Like(clientRecord(kv.ClientUsage{}))
			for _, u := range kv.BusiestClients(told.Nodes...) {
				if only && u.Keyspace != c.globals.keyspace || *limit > 0 && uint(l.Rows()) == *limit {
					continue
				}
				if err := l.Row(clientRecord(u)); err != nil {
					return err
				}
			}
			return c.listed(l)
		})
	}
	return cmd
}

// withAdmin is like withClient, for administrative calls.
func (c *invocation) withAdmin(cmd *cobra.Command, run func(context.Context, *client.Admin) error) error {
	return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
		return run(ctx, db.Admin())
	})
}

// warnOfUnaudited warns if only some nodes write an audit log.
func warnOfUnaudited(c *invocation, nodes []*kv.NodeStatus) {
	some := slices.ContainsFunc(nodes, func(n *kv.NodeStatus) bool { return n.Audited })
	for _, n := range nodes {
		if some && !n.Audited {
			warnf(c, "node %d writes no audit log, unlike others, so its clients leave no record: start it with --audit-log", n.Info.ID)
		}
	}
}

func clientRecord(u kv.ClientUsage) output.Record {
	return output.Record{
		{Name: "user", Value: u.User},
		{Name: "address", Value: u.Address},
		{Name: "keyspace", Value: u.Keyspace},
		{Name: "requests_per_second", Value: math.Round(10*u.RequestsPerSecond) / 10},
		{Name: "bytes_per_second", Value: output.Size(u.BytesPerSecond)},
		{Name: "requests", Value: u.Requests},
		{Name: "errors", Value: u.Errors},
		{Name: "limited", Value: u.Limited},
		{Name: "read", Value: output.Size(u.ReadBytes)},
		{Name: "written", Value: output.Size(u.WrittenBytes)},
		{Name: "connections", Value: u.Connections},
	}
}

func newEndHold(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "end-hold TIMESTAMP",
		Short: "Stop the oldest open snapshot from holding back garbage collection",
		Long: `end-hold takes the timestamp that kvcli status shows as held, whose owner it shows as held_by. The hold ends
when its client next renews it, or after five minutes. The client's reads at that timestamp then fail once the
old versions are collected. If that client is a backup, the backup may fail too.`,
		Args:              exactly("TIMESTAMP"),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			at, err := parseVersion(c.text(args[0]))
			if err != nil {
				return err
			}
			return c.withAdmin(cmd, func(ctx context.Context, admin *client.Admin) error {
				if err := admin.EndHold(ctx, at); err != nil {
					return err
				}
				return c.one(output.Record{{Name: "timestamp", Value: at}, {Name: "ending", Value: true}}, "timestamp")
			})
		},
	}
}
