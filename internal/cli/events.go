package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

func newOperators(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "operators",
		Short: "List the moves, splits and merges in progress, with their reasons",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) error {
				all, err := admin.Operators(ctx)
				if err != nil {
					return err
				}
				l := c.list().Like(operatorRecord(kv.OperatorStatus{}))
				for _, o := range all {
					if err := l.Row(operatorRecord(o)); err != nil {
						return err
					}
				}
				if len(all) == 0 && c.format == output.Table {
					c.printNotice("no moves or splits are in progress; kvcli events lists past ones")
				}
				return c.listed(l)
			})
		},
	}
}

func operatorRecord(o kv.OperatorStatus) output.Record {
	return output.Record{
		{Name: "partition", Value: uint64(o.Partition)},
		{Name: "kind", Value: o.Kind},
		{Name: "from", Value: known(o.From)},
		{Name: "to", Value: known(o.To)},
		{Name: "age", Value: o.Age},
		{Name: "step", Value: o.Step},
		{Name: "reason", Value: o.Reason},
	}
}

const eventsLong = `events lists the cluster's decisions and observations with their reasons, oldest first: splits, moves,
and nodes that join or leave. The cluster keeps only the most recent events.

With -f, it keeps printing new events until it is interrupted, even while nodes fail. It prints each event once.`

func newEvents(c *invocation) *cobra.Command {
	var q kv.EventsQuery
	var follow bool
	cmd := &cobra.Command{
		Use:   "events",
		Short: "List the cluster's recent decisions and their reasons",
		Long:  eventsLong,
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if q.Limit < 0 {
				return usage("--limit %d: must be 0 or more", q.Limit)
			}
			if c.screen.rows > 0 { // the list itself would keep the oldest
				q.Limit = c.screen.rows
				c.printNotice(fmt.Sprintf("listing at most %d events: add --limit 0 for all", q.Limit))
			}
			l := c.list().Like(eventRecord(kv.Event{}))
			if err := c.printEvents(cmd, l, &q); err != nil {
				return err
			}
			if follow {
				return errors.Join(c.followEvents(cmd, l, q.After), c.listed(l))
			}
			return c.listed(l)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&follow, "follow", "f", false, "keep running and print new events")
	f.IntVar(&q.Limit, "limit", 0, "`N` list only this many past events: the newest, or with --after the next ones; 0 lists all")
	f.Uint64Var(&q.After, "after", 0, "`SEQ` start after the event with this sequence number")
	return cmd
}

// printEvents prints the events that match q and advances q past them.
func (c *invocation) printEvents(cmd *cobra.Command, l *output.List, q *kv.EventsQuery) error {
	return c.withCluster(cmd, func(ctx context.Context, admin clusterAdmin) error {
		all, err := admin.Events(ctx, *q)
		if err != nil {
			return err
		}
		for _, e := range all {
			if q.After != 0 && e.Seq > q.After+1 {
				c.printNotice(fmt.Sprintf("events %d to %d are no longer retained", q.After+1, e.Seq-1))
			}
			if err := l.Row(eventRecord(e)); err != nil {
				return err
			}
			q.After = e.Seq
		}
		return l.Flush()
	})
}

func (c *invocation) followEvents(cmd *cobra.Command, l *output.List, after uint64) error {
	q, answered := kv.EventsQuery{After: after}, true
	for {
		pause(cmd.Context(), pollEvery)
		err := c.printEvents(cmd, l, &q)
		switch {
		case cmd.Context().Err() != nil:
			return cmd.Context().Err()
		case err != nil && !transient(err):
			return err
		case err != nil && answered:
			c.printNotice("waiting for the cluster: " + kv.AsError(err).Message)
		}
		answered = err == nil
	}
}

func eventRecord(e kv.Event) output.Record {
	return output.Record{
		{Name: "seq", Value: e.Seq},
		{Name: "at", Value: time.UnixMilli(e.At.UnixMillis())},
		{Name: "kind", Value: e.Kind},
		{Name: "partition", Value: known(e.Partition)},
		{Name: "node", Value: known(e.Node)},
		{Name: "text", Value: e.Text},
	}
}
