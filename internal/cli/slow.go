package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const slowLong = `slow lists the requests that took longer than their node's --slow-request threshold (default 100 ms), newest
first. Each node keeps its last 200 in memory. Nodes that do not respond are listed on standard error.
The key field is the request's first key, truncated if it is long. The time is broken down as in
kvcli help explain, with two more fields:
  participants  the slowest other partition of a transaction; participants work concurrently with this partition
  other         queueing on the node, waiting for a leader, and the whole time of a request that its caller canceled`

// slowAt is a slow request and the node that served it.
type slowAt struct {
	kv.SlowRequest
	node kv.NodeID
}

func newSlow(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "slow",
		Short: "List recent slow requests with a breakdown of their time",
		Long:  slowLong, Args: exactly(),
	}
	limit := cmd.Flags().Uint("limit", 0, "`N` maximum number of rows to list; 0 lists all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
			told, err := db.Admin().Slow(ctx)
			if err != nil {
				return err
			}
			if name := c.globals.keyspace; name != "" &&
				!slices.ContainsFunc(told.Topology.Keyspaces, func(k kv.Keyspace) bool { return k.Name == name }) {
				return kv.Errorf(kv.NotFound, "the nodes know no keyspace %q", name)
			}
			l := c.list().Like(slowRecord(slowAt{}, "", nil))
			for _, x := range c.newestSlow(told) {
				in, key, _ := userSpan(told.Topology, kv.Span{Start: x.Key})
				if cmd.Flags().Changed("keyspace") && in != c.globals.keyspace ||
					*limit > 0 && uint(l.Rows()) == *limit {
					continue
				}
				if err := l.Row(slowRecord(x, in, key)); err != nil {
					return err
				}
			}
			return c.listed(l)
		})
	}
	return cmd
}

func (c *invocation) newestSlow(told *client.Local) (all []slowAt) {
	answered := map[kv.NodeID]bool{}
	for _, n := range told.Nodes {
		answered[n.Info.ID] = true
		for _, x := range n.Slow {
			all = append(all, slowAt{x, n.Info.ID})
		}
	}
	for _, n := range told.Topology.Nodes {
		if !answered[n.ID] && !n.Replaced {
			fmt.Fprintf(c.app.err, "node %d at %q does not respond: its slow requests are not listed\n", n.ID, n.Address)
		}
	}
	slices.SortStableFunc(all, func(a, b slowAt) int { return cmp.Compare(b.UnixNanos, a.UnixNanos) })
	return all
}

func slowRecord(x slowAt, keyspace string, key []byte) output.Record {
	result := "ok"
	if x.Error != 0 {
		result = x.Error.String()
	}
	return output.Record{
		{Name: "time", Value: time.Unix(0, x.UnixNanos).Truncate(time.Millisecond)},
		{Name: "node", Value: uint64(x.node)},
		{Name: "request", Value: x.Request},
		{Name: "partition", Value: uint64(x.Partition)},
		{Name: "keyspace", Value: keyspace},
		{Name: "key", Value: output.Key(key)},
		{Name: "elapsed", Value: x.Elapsed},
		{Name: "lock_wait", Value: x.LockWait},
		{Name: "draw", Value: x.Draw},
		{Name: "consensus", Value: x.Consensus},
		{Name: "storage", Value: x.Storage},
		{Name: "participants", Value: x.Participants},
		{Name: "other", Value: x.Other()},
		{Name: "result", Value: result},
		{Name: "client", Value: x.Client},
	}
}
