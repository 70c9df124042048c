package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client/router"
	"github.com/kvd-db/kvd/cmd/kvcli/backup"
	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/kv"
)

func newBackup(c *invocation) *cobra.Command {
	b := &backupCommand{invocation: c}
	var what backup.What
	var at string
	cmd := &cobra.Command{
		Use:   "backup DIR",
		Short: "Save a consistent snapshot of all keyspaces to a directory",
		Long: `backup saves all keyspaces and their definitions, or only the keyspace given by --keyspace, while the
cluster keeps serving. DIR must be new or empty. To resume an interrupted backup, run the same command again.`,
		Args: exactly("DIR"),
	}
	cmd.Flags().StringVar(&at, "at", "", "`T` back up the state at this version or RFC 3339 time, which must be within the retention period")
	cmd.Flags().StringVar(&what.Since, "since", "", "`DIR` save only the changes since the backup in this directory; a restore then needs both backups")
	cmd.Flags().BoolVar(&what.WithoutExpiry, "without-expiry", false, "do not save expiry times, so that restored keys never expire")
	return b.runs(cmd, func(ctx context.Context, dir string) (_ backup.Summary, err error) {
		if at != "" {
			if what.At, err = parseTimestamp(at); err != nil {
				return backup.Summary{}, err
			}
			c.warnOfTime(ctx, at, 0)
		}
		r, err := b.router(ctx)
		if err != nil {
			return backup.Summary{}, err
		}
		what.Since, what.Keyspace = c.text(what.Since), b.only
		return backup.Take(ctx, r, dir, what, b.options)
	})
}

func newRestore(c *invocation) *cobra.Command {
	b := &backupCommand{invocation: c}
	var as string
	var bases []string
	var check bool
	cmd := &cobra.Command{
		Use:   "restore DIR",
		Short: "Restore a backup into new or empty keyspaces",
		Long: `restore checks every file of the backup and of the backups that it builds on. It then writes all keyspaces,
or only the keyspace given by --keyspace, and reads them back to verify them. It refuses keyspaces that
contain data (exit code 4). To resume an interrupted restore, run the same command again.

Clients may have seen revisions and fencing tokens that are newer than the backup, so the restore advances
both by a large amount. A read or watch that starts at a skipped revision fails as compacted. Fencing tokens
advance regardless of --revisions.`,
		Args: exactly("DIR"),
	}
	cmd.Flags().StringVar(&as, "as", "", "`NAME` restore the keyspace given by --keyspace under this new name")
	cmd.Flags().StringArrayVar(&bases, "base", nil, "`DIR` new location of an earlier backup that this backup builds on, if it has been moved; may be repeated")
	cmd.Flags().Var(&b.options.Revisions, "revisions", revisionsUsage)
	cmd.Flags().BoolVar(&check, "check", false, "only check the backup files, without connecting to a cluster or writing anything")
	return b.runs(cmd, func(ctx context.Context, dir string) (backup.Summary, error) {
		switch {
		case as != "" && b.only == "":
			return backup.Summary{}, usage("--as renames a single keyspace: select it with --keyspace K")
		case strings.HasPrefix(as, "_"):
			return backup.Summary{}, usage("--as %q: a keyspace name must begin with a letter or a digit", as)
		}
		for i := range bases {
			bases[i] = c.text(bases[i])
		}
		chain, err := backup.Open(ctx, dir, b.only, bases, b.options)
		if err != nil {
			return backup.Summary{}, err
		}
		if check {
			return chain.Summary, nil
		}
		r, err := b.router(ctx)
		if err != nil {
			return backup.Summary{}, err
		}
		return chain.Restore(ctx, r, as, b.options)
	})
}

const revisionsUsage = "the revision at which a revisioned keyspace continues: jump (far ahead, keeping its history), " +
	"exact (at its last revision), or compact (far ahead, discarding its history)"

// backupCommand holds the state common to backup and restore.
type backupCommand struct {
	*invocation
	options backup.Options
	// only is the keyspace given by --keyspace on this command. A keyspace selected earlier in a
	// prompt or script does not restrict a backup.
	only  string
	shown time.Time
}

// backupWorkersMax limits memory use and the number of open files.
const backupWorkersMax = 256

func (b *backupCommand) runs(cmd *cobra.Command, run func(ctx context.Context, dir string) (backup.Summary, error)) *cobra.Command {
	cmd.Flags().IntVar(&b.options.Workers, "workers", backup.WorkersDefault, "number of key ranges to process concurrently")
	cmd.Flags().DurationVar(&b.options.RetryFor, "retry-for", time.Minute, "how long to retry a request while the cluster does not respond")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		dir := b.text(args[0])
		if err := b.begin(cmd, dir); err != nil {
			return err
		}
		began := time.Now()
		s, err := run(cmd.Context(), dir)
		b.progressMeter("").clear()
		// Drop the error's kind, because the advice that kvcli prints for these kinds is meant for
		// reads.
		if k := kv.KindOf(err); k == kv.Corruption || k == kv.TooOld {
			return errors.New(kv.AsError(err).Message)
		} else if err != nil {
			return err
		}
		b.note = plural(s.Keys, "key")
		return b.one(output.Record{
			{Name: "timestamp", Value: s.Timestamp},
			{Name: "keyspaces", Value: s.Keyspaces},
			{Name: "files", Value: s.Files},
			{Name: "keys", Value: s.Keys},
			{Name: "bytes", Value: output.Size(s.Bytes)},
			{Name: "seconds", Value: time.Since(began).Seconds()},
		}, "timestamp")
	}
	return cmd
}

func (b *backupCommand) begin(cmd *cobra.Command, dir string) error {
	// Reject empty flag values, which probably come from an unset shell variable.
	for _, name := range []string{"at", "since", "keyspace", "as"} {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
			return usage("--%s is empty: give it a value or omit it", name)
		}
	}
	switch {
	case dir == "":
		return usage("DIR is empty: specify a directory")
	case b.options.Workers < 1 || b.options.Workers > backupWorkersMax:
		return usage("--workers %d: must be between 1 and %d", b.options.Workers, backupWorkersMax)
	case cmd.Flags().Changed("keyspace"):
		b.only = b.globals.keyspace
	}
	b.options.Timeout = b.globals.timeout
	b.options.Note = b.warn
	if b.app.errTTY {
		b.options.Progress = b.show
	}
	return nil
}

func (b *backupCommand) warn(text string) {
	b.progressMeter("").clear()
	fmt.Fprintln(b.app.err, explain(errors.New(text)))
}

// endImport returns a function that applies the --revisions mode to the last page of an import. It
// returns nil if the revisions stay exact.
func (c *invocation) endImport(mode backup.Revisions, retryFor time.Duration) func(context.Context, *kv.Import) error {
	if mode == backup.RevisionsExact {
		return nil
	}
	b := &backupCommand{invocation: c}
	o := backup.Options{Revisions: mode, RetryFor: retryFor, Timeout: c.globals.timeout, Note: b.warn}
	return func(ctx context.Context, last *kv.Import) error {
		r, err := b.router(ctx)
		if err != nil {
			return err
		}
		return backup.EndImport(ctx, r, c.globals.keyspace, last, o)
	}
}

func (b *backupCommand) show(p backup.Progress) {
	if time.Since(b.shown) < 200*time.Millisecond {
		return
	}
	b.shown = time.Now()
	line := fmt.Sprintf("%s%s %d keys, %.1f MB", eraseLine, p.Phase, p.Keys, float64(p.Bytes)/1e6)
	if p.Total > p.Bytes {
		line += fmt.Sprintf(" of about %.1f", float64(p.Total)/1e6)
	}
	fmt.Fprintf(b.app.err, "%s, %v", line, p.Elapsed.Round(time.Second))
}

func (b *backupCommand) router(ctx context.Context) (*router.Router, error) {
	ctx, cancel := b.within(ctx)
	defer cancel()
	s, err := b.store(ctx)
	if err != nil {
		return nil, cause(ctx, err)
	}
	if c, ok := s.(*store.Client); ok {
		return c.Router(), nil
	}
	return nil, kv.Errorf(kv.Internal, "this store does not support backups")
}
