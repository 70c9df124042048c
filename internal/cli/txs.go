package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

func newTxs(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "txs",
		Short: "List the cross-partition transactions in progress",
		Long: `txs lists the cross-partition transactions known to the leaders of all partitions, or of one keyspace with
--keyspace. Each row shows the partition's role in the transaction:
  coordinator  this partition decides the outcome
  participant  the transaction holds locks in this partition
  resolver     the transaction is committed and this partition is notifying the participants;
               the field missing lists the participants that have not confirmed
The age of a transaction is the timestamp of its first attempt. When two transactions conflict, the older one wins.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			like := transactionRecord(&kv.Topology{}, &kv.TransactionsAnswer{}, &kv.TransactionStatus{})
			return c.eachTransaction(cmd, like,
				func(l *output.List, t *kv.Topology, p *kv.TransactionsAnswer, x *kv.TransactionStatus) error {
					return l.Row(transactionRecord(t, p, x))
				})
		},
	}
}

func newLocks(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "locks [PREFIX]",
		Short: "List the locks held by cross-partition transactions, and their waiters",
		Long: `locks lists the locks that cross-partition transactions hold on keys and on scanned ranges. It queries the
leaders of all partitions, or of one keyspace with --keyspace. A write takes an exclusive lock. A read takes
a shared lock if its transaction writes elsewhere. A range lock has an end, which is the empty key if the
range extends to the end of the keyspace. The id field is the transaction ID shown by txs.

For the named locks of kvcli lock, use kvcli holders.`,
		Args:              between(0, "[PREFIX]"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			words, err := c.parse(args...)
			if err != nil {
				return err
			}
			like := lockRecord("", nil, nil, kv.LockStatus{}, &kv.TransactionsAnswer{}, &kv.TransactionStatus{})
			return c.eachTransaction(cmd, like,
				func(l *output.List, t *kv.Topology, p *kv.TransactionsAnswer, x *kv.TransactionStatus) error {
					for _, k := range x.Locks {
						if k.Span.Start.IsPlaceholder() {
							k.Span.Start = k.Span.Start.Named()
						}
						in, start, end := userSpan(t, k.Span)
						if len(words) > 0 && !touches(start, end, words[0]) {
							continue
						}
						if err := l.Row(lockRecord(in, start, end, k, p, x)); err != nil {
							return err
						}
					}
					return nil
				})
		},
	}
}

// eachTransaction calls row for each transaction known to any partition's leader. If some leaders
// do not respond, it prints the other results and then returns an error.
func (c *invocation) eachTransaction(
	cmd *cobra.Command, like output.Record,
	row func(*output.List, *kv.Topology, *kv.TransactionsAnswer, *kv.TransactionStatus) error,
) error {
	ctx, cancel := c.within(cmd.Context())
	defer cancel()
	admin, err := c.cluster(ctx)
	if err != nil {
		return cause(ctx, err)
	}
	t, err := c.topology(ctx, cmd, admin.Topology)
	if err != nil {
		return cause(ctx, err)
	}
	l := c.list().Like(like)
	var missing error
	unresponsive := 0
	for _, x := range c.queryLeaders(cmd.Context(), admin, t) {
		if kv.KindOf(x.err) == kv.Denied { // a denial is not an unresponsive leader, so stop
			return errors.Join(l.Close(), x.err)
		}
		if x.err != nil {
			unresponsive++
			missing = x.err
			continue
		}
		for i := range x.answer.Transactions {
			if err := row(l, t, x.answer, &x.answer.Transactions[i]); err != nil {
				return err
			}
		}
		c.reportTruncated(x.answer)
	}
	if err := c.listed(l); err != nil || missing == nil {
		return err
	}
	e := kv.AsError(missing)
	return e.WithMessage("%s did not respond: %s", plural(int64(unresponsive), "partition"), e.Quote())
}

// reportTruncated prints to standard error how many transactions and locks a response omitted.
func (c *invocation) reportTruncated(a *kv.TransactionsAnswer) {
	locks := 0
	for i := range a.Transactions {
		locks += a.Transactions[i].MoreLocks
	}
	if a.More > 0 || locks > 0 {
		fmt.Fprintf(c.app.err, "the list for partition %d is truncated: %s and %s are not listed\n", a.Partition, plural(int64(a.More), "transaction"), plural(int64(locks), "lock"))
	}
}

// leaderQueriesMax is the maximum number of leaders queried concurrently.
const leaderQueriesMax = 16

type leaderAnswer struct {
	answer *kv.TransactionsAnswer
	err    error
}

// queryLeaders queries the partitions in t for their transactions and returns the responses in the
// same order. Each query has its own --timeout.
func (c *invocation) queryLeaders(ctx context.Context, admin clusterAdmin, t *kv.Topology) []leaderAnswer {
	alone := map[kv.KeyspaceID]bool{} // keyspaces without cross-partition transactions
	for _, k := range t.Keyspaces {
		alone[k.ID] = k.Scheme == kv.SchemeRevisioned
	}
	var asked []kv.PartitionID
	for _, p := range t.Partitions {
		// Revisioned keyspaces and the core have no cross-partition transactions.
		if p.Descriptor.Partition != kv.SystemPartition && !alone[p.Descriptor.Keyspace] {
			asked = append(asked, p.Descriptor.Partition)
		}
	}
	all := make([]leaderAnswer, len(asked))
	room := make(chan struct{}, leaderQueriesMax)
	var running sync.WaitGroup
	for i, p := range asked {
		room <- struct{}{}
		running.Go(func() {
			defer func() { <-room }()
			ctx, cancel := c.within(ctx)
			defer cancel()
			a, err := admin.Transactions(ctx, p)
			if kv.KindOf(err) == kv.NotFound { // it was merged or dropped meanwhile
				a, err = &kv.TransactionsAnswer{Partition: p}, nil
			}
			all[i] = leaderAnswer{a, cause(ctx, err)}
		})
	}
	running.Wait()
	return all
}

// userSpan converts a span of full keys into a keyspace name and user keys. end is nil for a single
// key, and empty but not nil for a range that extends to the end of the keyspace.
func userSpan(t *kv.Topology, s kv.Span) (keyspace string, start, end []byte) {
	for _, k := range t.Keyspaces {
		if k.ID != s.Start.Keyspace() {
			continue
		}
		start = k.UserKey(s.Start)
		if len(s.End) > 0 {
			end = k.UserKey(s.End)
			if end == nil {
				end = []byte{}
			}
		}
		return k.Name, start, end
	}
	return "", s.Start, s.End // the keyspace has been dropped
}

// touches reports whether a key or range includes any key that begins with prefix.
func touches(start, end, prefix []byte) bool {
	if end == nil {
		return bytes.HasPrefix(start, prefix)
	}
	last := kv.PrefixEnd(prefix)
	return (len(last) == 0 || bytes.Compare(start, last) < 0) && (len(end) == 0 || bytes.Compare(prefix, end) < 0)
}

func transactionRecord(t *kv.Topology, p *kv.TransactionsAnswer, x *kv.TransactionStatus) output.Record {
	in, anchor, _ := userSpan(t, kv.Span{Start: x.AnchorKey.Named()})
	missing := make([]string, len(x.Missing))
	for i, p := range x.Missing {
		missing[i] = strconv.FormatUint(uint64(p), 10)
	}
	return output.Record{
		{Name: "partition", Value: uint64(p.Partition)},
		{Name: "leader", Value: uint64(p.Node)},
		{Name: "role", Value: x.Role},
		{Name: "state", Value: x.State},
		{Name: "id", Value: x.ID.String()},
		{Name: "age", Value: x.Age.Timestamp()},
		{Name: "since", Value: x.Since},
		{Name: "locks", Value: len(x.Locks) + x.MoreLocks},
		{Name: "waiters", Value: x.Waiters},
		{Name: "anchor", Value: uint64(x.Anchor)},
		{Name: "keyspace", Value: in},
		{Name: "anchor_key", Value: output.Key(anchor)},
		{Name: "missing", Value: missing},
	}
}

func lockRecord(
	in string, start, end []byte, k kv.LockStatus, p *kv.TransactionsAnswer, x *kv.TransactionStatus,
) output.Record {
	mode := "shared"
	if k.Exclusive {
		mode = "exclusive"
	}
	var to any
	if end != nil {
		to = output.Key(end)
	}
	return output.Record{
		{Name: "keyspace", Value: in},
		{Name: "key", Value: output.Key(start)},
		{Name: "end", Value: to},
		{Name: "mode", Value: mode},
		{Name: "id", Value: x.ID.String()},
		{Name: "since", Value: x.Since},
		{Name: "waiters", Value: k.Waiters},
		{Name: "partition", Value: uint64(p.Partition)},
		{Name: "leader", Value: uint64(p.Node)},
	}
}
