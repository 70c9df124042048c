package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/query"
	"github.com/kvd-db/kvd/internal/units"
	"github.com/kvd-db/kvd/kv"
)

const beginLong = `begin opens a transaction. Until commit, the commands get, put, del, cas, add, append, require, scan and count
run in the transaction, in any keyspace. All reads see the snapshot of the first read, plus the transaction's own writes.
Writes are buffered in kvcli and applied atomically at commit. If any data that the transaction read has
changed, commit writes nothing and fails with exit code 4; retry then runs the commands again.

begin ro opens a read-only transaction on one snapshot, which never conflicts. It can read an older snapshot:
  begin ro at -5s                      five seconds ago
  begin ro at 2026-11-24T10:00:00Z     at a time
  begin ro at 470679552000000001       at a version

The prompt shows the open transaction as (tx 3f2a…), with * if it has uncommitted writes and ! if its commit
was rejected. It shows a read-only transaction as (ro 10:00:00.000).

If a script ends inside a transaction, the transaction is rolled back and the exit code is 1. With --keep-going,
a command that fails or cannot be parsed is skipped, and commit commits the others. After a rejected commit,
begin rolls back the failed transaction.`

func newBegin(c *invocation) *cobra.Command {
	var priority int8
	cmd := &cobra.Command{
		Use:               "begin [ro [at TIME]]",
		Short:             "Open a transaction",
		Long:              beginLong,
		Args:              between(0, "[ro", "[at", "TIME]]"),
		ValidArgsFunction: completeBegin,
		RunE: func(cmd *cobra.Command, args []string) error {
			readOnly, b, err := parseBegin(args)
			if err != nil {
				return err
			}
			if err := c.requirePromptOrScript(); err != nil {
				return err
			}
			if err := c.discardFailed(cmd.Context()); err != nil {
				return err
			}
			if b.At != 0 {
				err = c.checkTime(cmd.Context(), args[2])
			} else {
				err = c.checkStaleness(cmd.Context(), b.StaleBy)
			}
			if err != nil {
				return err
			}
			return c.withClient(cmd, func(ctx context.Context, _ *client.Client) error {
				return c.begin(ctx, readOnly, b, client.Priority(priority))
			})
		},
	}
	cmd.Flags().Int8Var(&priority, "priority", 0, "`N` hours to add to the transaction's age, from -128 to 127; the older of two competing transactions goes first")
	return cmd
}

func completeBegin(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	words := []string{"ro", "at"}
	if len(args) < len(words) {
		return words[len(args) : len(args)+1], cobra.ShellCompDirectiveNoFileComp
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// parseBegin parses the arguments of begin: none, "ro", or "ro at TIME".
func parseBegin(args []string) (readOnly bool, b query.Bound, err error) {
	switch {
	case len(args) == 0:
		return false, b, nil
	case args[0] != "ro" || len(args) == 2 || len(args) == 3 && args[1] != "at":
		return false, b, usage("invalid arguments %q: use begin, begin ro, or begin ro at TIME", strings.Join(args, " "))
	case len(args) == 1:
		return true, b, nil
	}
	if d, bad := units.ParseDuration(args[2]); bad == nil {
		if d > 0 {
			return false, b, usage("%q: cannot read a state in the future; for a time in the past, write -%v", args[2], d)
		}
		return true, query.Bound{StaleBy: -d}, nil
	}
	b.At, err = parseTimestamp(args[2])
	return true, b, err
}

// requirePromptOrScript returns an error if kvcli runs a single command, because a transaction
// spans several lines.
func (c *invocation) requirePromptOrScript() error {
	if c.app.mode == modeOnce {
		return usage("transactions need a prompt or a script: run kvcli without a command, or kvcli < FILE")
	}
	return nil
}

// discardFailed rolls back the open transaction if its commit was rejected, so that a new one can
// begin. It returns an error if a transaction is open and has not failed.
func (c *invocation) discardFailed(ctx context.Context) error {
	s := c.app.session
	switch {
	case s == nil:
		return nil
	case !s.Failed():
		return usage("a transaction (%s) is open: commit or rollback first", s.Name())
	}
	c.app.session = nil
	fmt.Fprintf(c.app.err, "the failed transaction (%s) was rolled back\n", s.Name())
	return s.Rollback(ctx)
}

// begin opens a transaction in the connection's default keyspace. Later commands can select other
// keyspaces.
func (c *invocation) begin(ctx context.Context, readOnly bool, b query.Bound, p client.Priority) (err error) {
	var s *opentx.Session
	if readOnly {
		s, err = opentx.BeginReadOnly(ctx, c.app.connection.db, b)
	} else {
		s, err = opentx.Begin(ctx, c.app.connection.db, p)
	}
	if err != nil {
		return err
	}
	c.app.session = s
	c.app.used = usedKeyspaces{}
	c.app.plain = plainWrites{}
	if readOnly {
		return c.event(output.Record{{Name: "read_only", Value: true}, {Name: "timestamp", Value: s.Timestamp()}})
	}
	return c.event(output.Record{{Name: "id", Value: s.ID().String()}, {Name: "read_only", Value: false}})
}

// event prints a transaction event. It prints nothing in the raw format, which is reserved for
// data.
func (c *invocation) event(r output.Record) error {
	if c.format == output.Raw {
		return nil
	}
	return c.one(r, "")
}

// inTransaction wraps a command that needs an open transaction, and forgets the transaction if the
// command ends it.
func (c *invocation) inTransaction(
	run func(cmd *cobra.Command, s *opentx.Session) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		if err := c.requirePromptOrScript(); err != nil {
			return err
		}
		s := c.app.session
		if s == nil {
			return usage("no transaction is open: use begin to open one")
		}
		err := run(cmd, s)
		if s.Ended() {
			c.app.session = nil
		}
		return err
	}
}

func newCommit(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "commit",
		Short: "Commit the open transaction; exit code 4 if data that it read has changed",
		Long: `commit applies the writes of the open transaction atomically and ends the transaction.

Exit code 4 means that data read by the transaction has changed and nothing was written; use retry or rollback.
Exit code 6 means that the response was lost; the error message contains the token to pass to outcome.`,
		Args: exactly(),
		RunE: c.inTransaction(func(cmd *cobra.Command, s *opentx.Session) error {
			ctx, cancel := c.within(cmd.Context())
			defer cancel()
			if err := c.app.used.check(ctx, c.app.connection.db); err != nil && !s.ReadOnly() {
				return err
			}
			done, err := s.Commit(ctx)
			if err = cause(ctx, err); err != nil && s.Failed() {
				return &refusedError{cause: err, open: c.app.mode == modePrompt}
			}
			if err != nil {
				return err
			}
			c.app.plain.warn(ctx, c, done)
			return c.one(c.withAppended(committed(s, done), done), "version")
		}),
	}
}

// refusedError wraps the error of a commit that definitely did not take effect.
type refusedError struct {
	cause error
	open  bool // the transaction is still open at the prompt
}

func (e *refusedError) Error() string { return e.cause.Error() }

// Unwrap returns the commit's error.
func (e *refusedError) Unwrap() error { return e.cause }

func committed(s *opentx.Session, done client.Commit) output.Record {
	if s.ReadOnly() {
		return output.Record{{Name: "version", Value: done.Timestamp}, {Name: "read_only", Value: true}}
	}
	return output.Record{
		{Name: "version", Value: done.Timestamp},
		{Name: "id", Value: done.ID.String()},
		{Name: "reads", Value: done.Stats.ReadKeys},
		{Name: "writes", Value: done.Stats.WrittenKeys},
		{Name: "partitions", Value: done.Stats.Partitions},
		{Name: "one_phase", Value: done.Stats.OnePhase},
	}
}

func newRollback(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "rollback",
		Short: "Abort the open transaction and discard its writes",
		Args:  exactly(),
		RunE: c.inTransaction(func(cmd *cobra.Command, s *opentx.Session) error {
			if err := s.Rollback(cmd.Context()); err != nil {
				return err
			}
			if s.ReadOnly() {
				return c.event(output.Record{{Name: "rolled_back", Value: true}})
			}
			return c.event(output.Record{{Name: "id", Value: s.ID().String()}, {Name: "rolled_back", Value: true}})
		}),
	}
}

func newRetry(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "retry",
		Short: "Run the transaction's commands again; exit code 4 if a result differs",
		Long: `retry runs all commands since begin again in a new attempt, which reads a newer snapshot, and leaves the
transaction open for commit. The commands print nothing. If a command returns different keys or values
than the first time, retry stops with exit code 4, because later commands may depend on the earlier result.
The transaction is then marked as failed; use rollback to end it.`,
		Args: exactly(),
		RunE: c.inTransaction(func(cmd *cobra.Command, s *opentx.Session) error {
			ctx, touch, cancel := c.idle(cmd.Context())
			defer cancel()
			n, err := s.Retry(ctx, touch)
			if err = cmp.Or(c.app.used.check(ctx, c.app.connection.db), err); err != nil {
				return cause(ctx, err)
			}
			return c.event(output.Record{{Name: "id", Value: s.ID().String()}, {Name: "commands", Value: n}})
		}),
	}
}

// abandon rolls back a transaction that is still open at the end of the input. Unless the
// transaction is read-only or has failed, abandon prints an error and returns it for use as a
// script's exit code.
func (a *app) abandon() error {
	s := a.session
	if s == nil {
		return nil
	}
	a.session = nil
	failed := s.Failed()
	_ = s.Rollback(context.Background()) // no writes were sent, so a failure is harmless
	if failed || s.ReadOnly() {
		return nil // the rollback loses no work
	}
	err := fmt.Errorf("the transaction (%s) was still open and was rolled back", s.Name())
	fmt.Fprintln(a.err, "kvcli: "+err.Error())
	return &reportedError{err}
}

// usedKeyspaces maps the keyspaces of a transaction to their IDs. Package client binds only one
// attempt to them, so retry would otherwise replay the writes in a new keyspace of the same name.
type usedKeyspaces map[string]kv.KeyspaceID

// add records the keyspace of db, and fails if its name has been reused since. The cached ID is
// enough, because a request with a stale ID fails.
func (u usedKeyspaces) add(ctx context.Context, db *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, timeCheckMax) // buffering a write must work during an outage
	defer cancel()
	if ks, err := db.Admin().Router().Keyspace(ctx, db.Keyspace()); err == nil { // otherwise the read or commit fails
		u[ks.Name] = cmp.Or(u[ks.Name], ks.ID)
		if u[ks.Name] != ks.ID {
			return kv.Errorf(kv.NotFound, "keyspace %q was dropped and created again during the transaction: rollback and begin again", ks.Name)
		}
	}
	return nil
}

// check fails if the name of any recorded keyspace has been reused.
func (u usedKeyspaces) check(ctx context.Context, db *client.Client) (err error) {
	for name := range u {
		err = cmp.Or(err, u.add(ctx, db.In(name)))
	}
	return err
}
