package cli

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/kv"
)

// withClient calls do with the client and a context that expires after --timeout.
func (c *invocation) withClient(cmd *cobra.Command, do func(ctx context.Context, db *client.Client) error) error {
	return within(cmd.Context(), c, c.client, do)
}

// withData is like withClient, but uses the open transaction if there is one.
func (c *invocation) withData(cmd *cobra.Command, do func(ctx context.Context, d opentx.Data) error) error {
	return within(cmd.Context(), c, c.data, do)
}

// within calls open and then do, both within a single --timeout.
func within[T any](
	ctx context.Context, c *invocation, open func(context.Context) (T, error), do func(context.Context, T) error,
) error {
	ctx, cancel := c.within(ctx)
	defer cancel()
	opened, err := open(ctx)
	if err == nil {
		err = do(ctx, opened)
	}
	return cause(ctx, err)
}

// written prints the result of a write. A write that is buffered in a transaction has no version
// yet, so it prints nothing in the raw format.
func (c *invocation) written(key []byte, d client.Commit) error {
	if d.Timestamp == client.Buffered && c.format == output.Raw {
		return nil
	}
	return c.one(writtenRecord(key, d), "version")
}

func writtenRecord(key []byte, d client.Commit) output.Record {
	if d.Timestamp == client.Buffered {
		return output.Record{{Name: "key", Value: output.Key(key)}, {Name: "buffered", Value: true}}
	}
	return output.Record{
		{Name: "key", Value: output.Key(key)},
		{Name: "version", Value: d.Timestamp},
		{Name: "id", Value: d.ID.String()},
	}
}

// versionOf returns a version as an output value. A transaction's own uncommitted writes are shown
// as "buffered".
func versionOf(t kv.Timestamp) any {
	if t == client.Buffered {
		return "buffered"
	}
	return t
}

func newPut(c *invocation) *cobra.Command {
	var flags lifetimeFlags
	var file valueFile
	cmd := &cobra.Command{
		Use:               "put KEY (VALUE | --value-file FILE)",
		Short:             "Set the value of a key",
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			words, err := file.parse(c, args)
			if err != nil {
				return err
			}
			if err := flags.check(cmd); err != nil {
				return err
			}
			return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
				opts, err := flags.options(ctx, c)
				if err != nil {
					return err
				}
				done, err := d.Put(ctx, words[0], words[1], opts...)
				if err != nil {
					return err
				}
				flags.warnOfRemoval(ctx, c, words[0], done)
				return c.written(words[0], done)
			})
		},
	}
	flags.add(cmd)
	file.add(cmd)
	return cmd
}

// boundFlags holds the flags that select the timestamp or staleness of a read.
type boundFlags struct {
	at                string
	staleBy, maxStale time.Duration
	peek              bool
}

func (b *boundFlags) addPeek(f *pflag.FlagSet) {
	f.BoolVar(&b.peek, "peek", false, "in a transaction, read without conflicts: the commit succeeds even if this data changes")
}

func (b *boundFlags) add(f *pflag.FlagSet) {
	f.StringVar(&b.at, "at", "", "`T` read the state at this version, at this RFC 3339 time, or this long ago, as in -10s")
	f.DurationVar(&b.staleBy, "stale-by", 0, "read the state as of exactly this long ago")
	f.DurationVar(&b.maxStale, "max-stale", 0, "read a state that is at most this old")
}

func (b *boundFlags) bound() (query.Bound, error) {
	set := 0
	for _, given := range []bool{b.at != "", b.staleBy != 0, b.maxStale != 0} {
		if given {
			set++
		}
	}
	if set > 1 {
		return query.Bound{}, usage("--at, --stale-by and --max-stale are mutually exclusive")
	}
	if b.staleBy < 0 || b.maxStale < 0 {
		return query.Bound{}, usage("cannot read a state in the future: --stale-by and --max-stale must not be negative")
	}
	bound := query.Bound{StaleBy: b.staleBy, MaxStale: b.maxStale, Peek: b.peek}
	if ago, ok := parseAgo(b.at); ok {
		bound.StaleBy = ago
	} else if b.at != "" {
		var err error
		if bound.At, err = parseTimestamp(b.at); err != nil {
			return query.Bound{}, err
		}
	}
	return bound, nil
}

func newCas(c *invocation) *cobra.Command {
	var flags lifetimeFlags
	var file valueFile
	cmd := &cobra.Command{
		Use:               "cas KEY (--expect-absent | --expect-exists | --expect-value V | --expect-version T) (VALUE | --value-file FILE)",
		Short:             "Set a key only if it matches an expectation (compare-and-set); exit code 4 if it does not",
		ValidArgsFunction: c.completeKey,
	}
	flags.add(cmd)
	file.add(cmd)
	addConditionFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		want, err := c.requiredCondition(cmd)
		if err = cmp.Or(err, flags.check(cmd)); err != nil {
			return err
		}
		words, err := file.parse(c, args)
		if err != nil {
			return err
		}
		return c.withData(cmd, func(ctx context.Context, d opentx.Data) error {
			opts, err := flags.options(ctx, c)
			if err != nil {
				return err
			}
			done, err := d.CompareAndSet(ctx, words[0], want, words[1], opts...)
			if err != nil {
				return err
			}
			flags.warnOfRemoval(ctx, c, words[0], done)
			return c.written(words[0], done)
		})
	}
	return cmd
}

func newAdd(c *invocation) *cobra.Command {
	var flags lifetimeFlags
	cmd := &cobra.Command{
		Use:   "add KEY N",
		Short: "Add N to a key that holds a decimal integer; a missing key counts as 0",
		Long: `add adds N to the decimal integer stored in KEY and prints the sum. A missing key counts as 0.
The key keeps its TTL and lease, unless --no-ttl, --ttl or --lease is given. With --keep-ttl and --ttl,
it counts within a fixed window of time, as a rate limiter does.

In a transaction, add does not read the key, so transactions that only add to it do not conflict. It
therefore prints no sum, and the commit fails if the stored value is not an integer or is out of bounds.
An addition with a condition must be the transaction's first write of its key.`,
		Args:              exactly("KEY", "N"),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := strconv.ParseInt(args[1], 10, 64)
			if err != nil {
				return usage("%q is not an integer between -2^63 and 2^63-1", args[1])
			}
			words, err := c.parse(args[0])
			if err == nil {
				err = flags.check(cmd)
			}
			if err != nil {
				return err
			}
			return c.withData(cmd, func(ctx context.Context, _ opentx.Data) error {
				sum, done, err := addWithin(ctx, c, cmd, &flags, words[0], n)
				if err != nil {
					return err
				}
				// At cluster version 12, an addition removes the lifetime.
				if db, _ := c.client(ctx); flags.none || db.Admin().Router().ClusterVersion() < kv.VersionSafeDefaults {
					flags.warnOfRemoval(ctx, c, words[0], done)
				}
				if done.Timestamp == client.Buffered { // the sum is unknown until the commit
					return c.written(words[0], done)
				}
				return c.one(output.Record{
					{Name: "key", Value: output.Key(words[0])},
					{Name: "value", Value: sum},
					{Name: "version", Value: done.Timestamp},
					{Name: "id", Value: done.ID.String()},
				}, "value")
			})
		},
	}
	flags.add(cmd)
	addConditionFlags(cmd)
	addBoundFlags(cmd)
	return cmd
}

func newOutcome(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "outcome ID",
		Short: "Show whether a write or transaction committed after its response was lost; exit code 6 if still unknown",
		Long: `outcome reports whether a write or transaction committed. ID is the token in the error message of
that write. Within the prompt or script that made the write, the 32-digit transaction ID also works.
The result is final: a transaction that is reported as aborted can never commit.`,
		Args: exactly("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := c.withClient(cmd, func(ctx context.Context, db *client.Client) error {
				o, err := outcome(ctx, db, args[0])
				if err != nil {
					return err
				}
				names := map[client.Outcome]string{
					client.Unknown: "unknown", client.Committed: "committed", client.Aborted: "aborted",
				}
				err = c.one(output.Record{{Name: "id", Value: args[0]}, {Name: "outcome", Value: names[o]}}, "outcome")
				if o == client.Unknown {
					err = errors.Join(err, kv.Errorf(kv.Ambiguous, "the outcome cannot be determined now: try again when the cluster is healthy"))
				}
				return err
			})
			return stillUnknown(err)
		},
	}
}

// stillUnknown converts an error from an unreachable cluster into an Ambiguous error, because the
// outcome remains unknown.
func stillUnknown(err error) error {
	switch kv.KindOf(err) {
	case kv.Unavailable, kv.Timeout, kv.NotLeader, kv.WrongPartition:
		return kv.Errorf(kv.Ambiguous, "the outcome cannot be determined now; try again when the cluster is healthy: %s", kv.AsError(err).Quote())
	}
	return err
}

// outcome looks up an outcome by token or by transaction ID. An ID works only in the process that
// made the write.
func outcome(ctx context.Context, db *client.Client, name string) (client.Outcome, error) {
	id, err := kv.ParseTxID(name)
	if err != nil {
		return db.OutcomeOf(ctx, name)
	}
	o, err := db.Outcome(ctx, id)
	if kv.KindOf(err) == kv.Invalid {
		return o, kv.Errorf(kv.Ambiguous, "the outcome of %s cannot be determined from its ID alone: pass the token from the commit's error message", id)
	}
	return o, err
}
