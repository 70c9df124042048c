package cli

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const explainLong = `explain runs a command, discards its output, and lists every request that the command sent. Each row shows
the attempt number, the partition and node, the role (reader, anchor or participant), the start time and
duration, the size and timestamp of the response, and the result. The anchor is the partition that decides
a transaction's outcome; the transaction's other partitions are participants.

The node reports how the time was spent, as far as it can even for a rejected request:
  lock_wait  waiting for locks and latches held by other requests; for a read, waiting for in-flight writes
  draw       waiting for a timestamp
  consensus  from proposal to commit; on a participant, until the entry was applied
  storage    reading from the storage engine
The rest of elapsed is network and queueing time and, on the anchor, the wait for its participants.

The anchor's leader sends the requests to the participants. In a participant's row, elapsed is the time
until its acknowledgment or rejection arrived, and bytes is the size of the keys and values sent to it.
In a parallel commit (kvd start --commit parallel), staged is the time from obtaining the timestamp until
that part was durable; the part with the largest value finished last.

In a transaction, use explain commit to see the commit. A command that sends no request, such as a put in
a transaction or a repeated get of the same key, produces no rows.`

func newExplain(c *invocation) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain COMMAND...",
		Short: "Run a command and show the requests that it sent",
		Long:  explainLong,
		Args:  cobra.ArbitraryArgs,
		ValidArgsFunction: func(
			cmd *cobra.Command, args []string, partial string,
		) ([]string, cobra.ShellCompDirective) {
			return c.app.candidates(cmd.Context(), args, partial), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0:
				return usage("explain takes a command, as in: explain get KEY")
			case args[0] == cmd.Name():
				return usage("explain cannot be nested: remove one explain")
			}
			return c.explain(cmd.Context(), args)
		},
	}
	cmd.Flags().SetInterspersed(false) // later flags belong to the inner command
	return cmd
}

// explain runs a command, discards its output, and prints its requests in the output format that
// the command selected.
func (c *invocation) explain(ctx context.Context, args []string) error {
	sent := &trace{}
	inner := &invocation{app: c.app, globals: c.globals}
	out := c.app.out
	c.app.out = io.Discard
	c.app.traced = true
	failed := inner.run(withTrace(ctx, sent), args)
	c.app.out = out
	if !inner.started {
		return failed
	}
	c.format = inner.format
	if err := c.requests(ctx, inner, sent.requests()); err != nil && failed == nil {
		failed = err
	}
	return failed
}

// requests prints one row for each traced request and each of its participants.
func (c *invocation) requests(ctx context.Context, inner *invocation, all []client.RPCInfo) error {
	l := c.list().Like(requestRecord(&client.RPCInfo{}, 0, 0, nil))
	var nodes map[string]kv.NodeID
	if len(all) > 0 {
		nodes = c.nodes(ctx, inner)
	}
	attempts := map[string]int{}
	for i := range all {
		r := &all[i]
		attempts[r.Method] = max(attempts[r.Method], 1)
		if err := l.Row(requestRecord(r, attempts[r.Method], r.Start.Sub(all[0].Start), nodes)); err != nil {
			return err
		}
		if r.Told() {
			for k := range r.Participants {
				p := &r.Participants[k]
				if err := l.Row(requestRecord(p, attempts[r.Method], p.Start.Sub(all[0].Start), nodes)); err != nil {
					return err
				}
			}
		}
		if r.Err != nil {
			attempts[r.Method]++
		}
	}
	return c.listed(l)
}

// nodes returns the node IDs by address. It returns an empty map if the topology is unavailable.
func (c *invocation) nodes(ctx context.Context, inner *invocation) map[string]kv.NodeID {
	nodes := map[string]kv.NodeID{}
	ctx, cancel := inner.within(ctx)
	defer cancel()
	db, err := inner.client(ctx)
	if err != nil {
		return nodes
	}
	t, err := db.Admin().Topology(ctx, "")
	if err != nil {
		return nodes
	}
	for _, n := range t.Nodes {
		nodes[n.Address] = n.ID
	}
	return nodes
}

// known returns n as an output value, or nil if n is 0.
func known[N ~uint64](n N) any {
	if n == 0 {
		return nil
	}
	return uint64(n)
}

// taken returns the duration d that a node reported for r, or nil if the node reported no timings.
func taken(r *client.RPCInfo, d time.Duration) *time.Duration {
	if !r.Told() {
		return nil
	}
	return &d
}

// staged returns how long a part of a parallel commit took to become durable, or nil if r is not
// such a part.
func staged(r *client.RPCInfo) *time.Duration {
	if r.Staged == 0 {
		return nil
	}
	return &r.Staged
}

func requestRecord(r *client.RPCInfo, attempt int, start time.Duration, nodes map[string]kv.NodeID) output.Record {
	var timestamp any
	if r.Timestamp != 0 {
		timestamp = r.Timestamp
	}
	result, message := "ok", any(nil)
	if r.Err != nil {
		result, message = kv.KindOf(r.Err).String(), kv.AsError(r.Err).Message
	}
	return output.Record{
		{Name: "attempt", Value: attempt},
		{Name: "request", Value: r.Method},
		{Name: "partition", Value: known(kv.PartitionID(r.Partition))},
		{Name: "role", Value: string(r.Role)},
		{Name: "node", Value: known(nodes[r.Node])},
		{Name: "address", Value: r.Node},
		{Name: "start", Value: start},
		{Name: "elapsed", Value: r.Elapsed},
		{Name: "staged", Value: staged(r)},
		{Name: "lock_wait", Value: taken(r, r.Spent.LockWait)},
		{Name: "draw", Value: taken(r, r.Spent.Draw)},
		{Name: "consensus", Value: taken(r, r.Spent.Consensus)},
		{Name: "storage", Value: taken(r, r.Spent.Storage)},
		{Name: "bytes", Value: output.Size(r.Bytes)},
		{Name: "timestamp", Value: timestamp},
		{Name: "result", Value: result},
		{Name: "error", Value: message},
	}
}
