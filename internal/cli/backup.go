package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/backup"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/router"
	"github.com/kvd-db/kvd/kv"
)

func newBackup(c *invocation) *cobra.Command {
	b := &backupCommand{invocation: c}
	var what backup.What
	var at string
	var follow bool
	var keep time.Duration
	cmd := &cobra.Command{
		Use:   "backup [list | keygen | forget] DEST",
		Short: "Save a snapshot of the cluster, or all its changes, to a directory or S3",
		Long: `backup saves all keyspaces, their settings and the users, or only the keyspace given by --keyspace, while
the cluster keeps serving. DEST is a new or empty directory, or s3://bucket/prefix. To resume an interrupted
backup, run the same command again.

  backup --follow DEST   keeps running and saves every change, so that any point in time can be restored
  backup list DEST       shows the intervals that can be restored; it needs no cluster
  backup forget DEST     ends the alerts for a continuous backup that was stopped for good; it deletes no data
  backup keygen FILE     writes a new private key to FILE, and prints the public key for --encrypt-to`,
		Args: func(cmd *cobra.Command, args []string) error {
			named := len(args) > 0 && (args[0] == "list" || args[0] == "keygen" || args[0] == "forget")
			if named && len(args) == 2 {
				return nil
			}
			if named && len(args) == 1 {
				return usage("%s needs an argument; to back up to a directory with this name, write ./%[1]s", args[0])
			}
			return exactly("DEST")(cmd, args)
		},
	}
	cmd.Flags().StringVar(&at, "at", "", "`T` back up the state at this version or RFC 3339 time, which must be within the retention period")
	cmd.Flags().StringVar(&what.Since, "since", "", "`DIR` save only the changes since the backup in this directory; a restore then needs both backups")
	cmd.Flags().BoolVar(&what.WithoutExpiry, "without-expiry", false, "do not save expiry times, so that restored keys never expire")
	cmd.Flags().BoolVar(&follow, "follow", false, "take a full backup, and then save every change until interrupted")
	cmd.Flags().DurationVar(&keep, "keep", 0, "with --follow, keep every point of this period restorable, such as 7d or 36h, and delete older data (default: delete nothing)")
	cmd.Flags().StringArrayVar(&b.options.EncryptTo, "encrypt-to", nil, "`KEY` encrypt to this age public key (env KVD_BACKUP_ENCRYPT_TO); may be repeated")
	cmd.Flags().BoolVar(&b.options.SoleWriter, "sole-writer", false, "assert that no other backup is writing to DEST; an S3 server without conditional writes needs this after a backup was killed")
	once := b.runs(cmd, func(ctx context.Context, dir string) (_ backup.Summary, err error) {
		if at != "" {
			if what.At, err = parseTimestamp(at); err != nil {
				return backup.Summary{}, err
			}
			if err := c.checkTime(ctx, at); err != nil {
				return backup.Summary{}, err
			}
		}
		r, err := b.router(ctx)
		if err != nil {
			return backup.Summary{}, err
		}
		what.Since = c.text(what.Since)
		what.Keyspace = b.only
		return backup.Take(ctx, r, dir, what, b.options)
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("encrypt-to") {
			b.options.EncryptTo = strings.Fields(os.Getenv("KVD_BACKUP_ENCRYPT_TO"))
		}
		switch {
		case len(args) == 2 && args[0] == "keygen":
			return b.keygen(b.text(args[1]))
		case len(args) == 2 && args[0] == "forget":
			return b.forget(cmd, b.text(args[1]))
		case len(args) == 2:
			return b.listIntervals(cmd, b.text(args[1]))
		case cmd.Flags().Changed("keep") && keep <= 0:
			return usage("--keep %v: must be a positive period, such as 7d", keep)
		case follow:
			return b.follow(cmd, b.text(args[0]), keep)
		case keep != 0:
			return usage("--keep applies only to a continuous backup: add --follow")
		}
		return once(cmd, args)
	}
	return cmd
}

const restoreLong = `restore checks every file of the backup and of the backups that it builds on. It then writes all keyspaces,
or only the keyspace given by --keyspace, and reads them back to verify them. It refuses keyspaces that
contain data (exit code 4). To resume an interrupted restore, run the same command again.

With --prefix, it writes only the keys under that prefix, into a keyspace that may be in use, and changes no other
keys, settings or users. It refuses a prefix that has keys. With --replace, it instead makes them equal to the
backup: it deletes the keys that the backup lacks, and rewrites those that differ.

DEST is a directory or s3://bucket/prefix. If backup --follow writes to it, restore uses the newest point, or
the time given by --at. A new cluster also gets the users and grants, and without --keyspace the tokens. In any
other cluster, a keyspace gets the grants that it had when it was dropped, and nothing that may have been revoked.

Clients may have seen revisions and fencing tokens that are newer than the backup, so the restore advances
both by a large amount. A read or watch that starts at a skipped revision fails as compacted. Fencing tokens
advance regardless of --revisions.`

func newRestore(c *invocation) *cobra.Command {
	b := &backupCommand{invocation: c}
	var as, at, prefix string
	var bases, identities []string
	var check, revive, usersOnly bool
	cmd := &cobra.Command{
		Use:   "restore DEST",
		Short: "Restore a backup into new or empty keyspaces, or the keys under one prefix",
		Long:  restoreLong,
		Args:  exactly("DEST"),
	}
	cmd.Flags().StringVar(&at, "at", "", "`T` restore the state at this version or time, such as 2026-11-24T10:00:00Z or -10m; kvcli backup list shows the choices")
	cmd.Flags().StringArrayVar(&identities, "identity", nil, "`FILE` decrypt with the age private key in this file; may be repeated")
	cmd.Flags().BoolVar(&revive, "revive-users", false, "restore the users, tokens, grants and etcd roles in the backup, even if they have been revoked since")
	cmd.Flags().BoolVar(&usersOnly, "users-only", false, "like --revive-users, but restore no data")
	cmd.Flags().StringVar(&as, "as", "", "`NAME` restore the keyspace given by --keyspace under this new name")
	cmd.Flags().StringVar(&prefix, "prefix", "", "`PREFIX` restore only the keys of one keyspace that begin with this prefix")
	cmd.Flags().BoolVar(&b.options.Replace, "replace", false, "with --prefix, replace the keys that the prefix has now")
	cmd.Flags().StringArrayVar(&bases, "base", nil, "`DIR` new location of an earlier backup that this backup builds on, if it has been moved; may be repeated")
	cmd.Flags().Var(&b.options.Revisions, "revisions", revisionsUsage)
	cmd.Flags().BoolVar(&check, "check", false, "only check the backup files, without connecting to a cluster or writing anything")
	return b.runs(cmd, func(ctx context.Context, dir string) (_ backup.Summary, err error) {
		if err := b.selectPrefix(ctx, prefix, revive || usersOnly); err != nil {
			return backup.Summary{}, err
		}
		switch {
		case as != "" && b.only == "":
			return backup.Summary{}, usage("--as renames a single keyspace: select it with --keyspace K")
		case strings.HasPrefix(as, "_"):
			return backup.Summary{}, usage("--as %q: a keyspace name must begin with a letter or a digit", as)
		case usersOnly:
			b.options.Users = backup.UsersOnly
		case revive:
			b.options.Users = backup.UsersRevived
		}
		var until kv.Timestamp
		if at != "" {
			if until, err = parseTimestamp(at); err != nil {
				return backup.Summary{}, err
			}
		}
		for _, file := range identities {
			// Do not repeat it in an error.
			if strings.HasPrefix(file, "AGE-SECRET-KEY-") || strings.HasPrefix(file, "AGE-PLUGIN-") {
				return backup.Summary{}, usage("--identity takes the name of a file, not the key itself")
			}
			text, err := interrupt.ReadFile(ctx, c.text(file))
			if err != nil {
				return backup.Summary{}, usage("--identity: %v", err)
			}
			b.options.Identities = append(b.options.Identities, string(text))
		}
		for i := range bases {
			bases[i] = c.text(bases[i])
		}
		return b.restore(ctx, backup.Command{Dir: dir, Keyspace: b.only, As: as, Bases: bases, At: until, AtText: at},
			check)
	})
}

// selectPrefix limits a restore to the prefix in word, if there is one. Like any other key argument, it
// refers to the current keyspace.
func (b *backupCommand) selectPrefix(ctx context.Context, word string, withUsers bool) error {
	switch {
	case word == "" && b.options.Replace:
		return usage("--replace needs --prefix: to replace a whole keyspace, drop it and restore it")
	case word == "":
		return nil
	case withUsers:
		return usage("--prefix restores no users: restore them with a separate restore --users-only")
	}
	keys, err := b.parse(word)
	if err != nil {
		return err
	}
	if len(keys[0]) == 0 {
		return usage("--prefix is empty: to restore the whole keyspace, leave it out")
	}
	b.options.Prefix = kv.Span{Start: keys[0], End: prefixEnd(b.invocation, word, keys[0])}
	return within(ctx, b.invocation, b.client, func(_ context.Context, db *client.Client) error {
		b.only = db.Keyspace()
		return nil
	})
}

func (b *backupCommand) restore(ctx context.Context, q backup.Command, check bool) (backup.Summary, error) {
	if check {
		chain, err := backup.OpenAt(ctx, q.Dir, q.Keyspace, q.At, q.Bases, b.options)
		if err != nil {
			return backup.Summary{}, err
		}
		return chain.Summary, nil
	}
	chain, err := q.Open(ctx, b.router, b.options)
	if err != nil {
		return backup.Summary{}, err
	}
	r, err := b.router(ctx)
	if err != nil {
		return backup.Summary{}, err
	}
	defer interrupt.Finishing()() // it leaves a journal from which it can resume, and reinstates quotas
	return chain.Restore(ctx, r, q.As, b.options)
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

// backupGCPercent keeps the peak memory close to the buffers in use. They hold few pointers, so
// frequent collections cost little.
const backupGCPercent = 25

func (b *backupCommand) runs(
	cmd *cobra.Command, run func(ctx context.Context, dir string) (backup.Summary, error),
) *cobra.Command {
	cmd.Flags().IntVar(&b.options.Workers, "workers", backup.WorkersDefault,
		"number of key ranges to process concurrently")
	cmd.Flags().DurationVar(&b.options.RetryFor, "retry-for", time.Minute, "how long to retry a request while the cluster or the S3 server does not respond")
	cmd.Flags().BoolVar(&b.options.AcceptLoss, "accept-loss", false, "only warn if data is left out or altered, instead of exiting with an error")
	cmd.Flags().StringVar(&b.options.Endpoint, "s3-endpoint", "", "`URL` of the S3 server, if it is not Amazon's (env AWS_ENDPOINT_URL)")
	cmd.Flags().StringVar(&b.options.Addressing, "s3-addressing", "auto", "`STYLE` of S3 URLs: path, virtual (the bucket is part of the host name), or auto")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		dir := b.text(args[0])
		if err := b.begin(cmd); err != nil {
			return err
		}
		if os.Getenv("GOGC") == "" {
			defer debug.SetGCPercent(debug.SetGCPercent(backupGCPercent))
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

func (b *backupCommand) begin(cmd *cobra.Command) error {
	switch {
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
	if time.Since(b.shown) < progressEvery {
		return
	}
	b.shown = time.Now()
	line := fmt.Sprintf("%s%s %d keys, %.1f MB", eraseLine, p.Phase, p.Keys, float64(p.Bytes)/1e6)
	if p.Total > p.Bytes {
		line += fmt.Sprintf(" of about %.1f", float64(p.Total)/1e6)
	}
	line += fmt.Sprintf(", %v", p.Elapsed.Round(time.Second))
	if p.Elapsed >= time.Second {
		line += fmt.Sprintf(", %.0f keys/s", float64(p.Keys)/p.Elapsed.Seconds())
	}
	fmt.Fprint(b.app.err, line+timeLeft(p.Elapsed, p.Bytes, p.Total))
}

func (b *backupCommand) router(ctx context.Context) (*router.Router, error) {
	ctx, cancel := b.within(ctx)
	defer cancel()
	db, err := b.client(ctx)
	if err != nil {
		return nil, cause(ctx, err)
	}
	return db.Admin().Router(), nil
}
