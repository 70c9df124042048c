package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

const slowLong = `slow lists the requests that took a node longer than its --slow-request (100 ms), the newest first. Each node keeps
its last 200 until it stops. Nodes that do not answer are named on standard error.
The key is the request's first one, cut off if it is long. Where the time went is told as by explain, and:
  participants  the slowest other partition of a transaction; they work at the same time as this one
  other         the node's queues, the wait for a leader, and all the time of a request whose caller gave up`

// slowAt is a slow request and the node that served it.
type slowAt struct {
	kv.SlowRequest
	node kv.NodeID
}

func newSlow(c *invocation) *cobra.Command {
	cmd := &cobra.Command{Use: "slow", Short: "List the newest slow requests, and where their time went", Long: slowLong, Args: exactly()}
	limit := cmd.Flags().Uint("limit", 0, "at most `N` rows; 0: all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return c.withStore(cmd, func(ctx context.Context, s store.Store) error {
			told, err := s.Slow(ctx)
			if err != nil {
				return err
			}
			l := c.list().Like(slowRecord(slowAt{}, "", nil))
			for _, x := range c.newestSlow(told) {
				in, key, _ := userSpan(told.Topology, kv.Span{Start: x.Key})
				if cmd.Flags().Changed("keyspace") && in != c.globals.keyspace || *limit > 0 && uint(l.Rows()) == *limit {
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

func (c *invocation) newestSlow(told *store.Local) (all []slowAt) {
	answered := map[kv.NodeID]bool{}
	for _, n := range told.Nodes {
		answered[n.Info.ID] = true
		for _, x := range n.Slow {
			all = append(all, slowAt{x, n.Info.ID})
		}
	}
	for _, n := range told.Topology.Nodes {
		if !answered[n.ID] && !n.Replaced {
			fmt.Fprintf(c.app.err, "node %d at %q does not answer: its requests are missing\n", n.ID, n.Address)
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
		{Name: "key", Value: output.Bytes(key)},
		{Name: "elapsed", Value: x.Elapsed},
		{Name: "lock_wait", Value: x.LockWait},
		{Name: "draw", Value: x.Draw},
		{Name: "consensus", Value: x.Consensus},
		{Name: "storage", Value: x.Storage},
		{Name: "participants", Value: x.Participants},
		{Name: "other", Value: x.Other()},
		{Name: "result", Value: result},
	}
}
