package cli

import (
	"context"
	"fmt"
	"iter"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/backup"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/transfer"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/kv"
)

func newImport(c *invocation) *cobra.Command {
	var source sourceFlags
	var verify bool
	var snapshot string
	var skipUsers, unclean bool
	revisions := backup.RevisionsExact
	cmd := &cobra.Command{
		Use:   "import (--from-dir DIR | --jsonl FILE | --json FILE | --csv FILE | --etcd-snapshot FILE)",
		Short: "Import keys from files or from an etcd snapshot",
		Long: `import writes one key for each file in a directory tree, each JSON object, or each CSV row (see kvcli help formats).
A file may be compressed with gzip or zstd. Up to 1,000 keys of a partition share a commit, whatever their order.
It retries each write until the write is known to have succeeded, and never applies a write twice.
Files and rows that cannot be stored, such as links and oversized values, are skipped and listed on standard error.
The exit code is then 1, unless --allow-skipped accepts that. Rows that have expired are no error.

With --etcd-snapshot, import creates the revisioned keyspace given by --keyspace from a file that
etcdctl snapshot save took from etcd or kvd. It preserves keys, history, revisions and leases, so watchers
can resume, and etcd's users and roles. If the source accepted writes after the snapshot was saved, add --revisions jump.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if snapshot != "" {
				if err := checkStopped(c.text(snapshot)); err != nil && !unclean {
					return err
				}
				return c.importSnapshot(cmd, c.text(snapshot), revisions, source.retryFor, skipUsers)
			}
			if cmd.Flags().Changed("revisions") {
				return usage("--revisions needs --etcd-snapshot")
			}
			if skipUsers {
				return usage("--skip-etcd-users needs --etcd-snapshot")
			}
			if unclean {
				return usage("--allow-unclean needs --etcd-snapshot")
			}
			if verify {
				return c.transfer(cmd, &source, "verified", runVerify)
			}
			return c.transfer(cmd, &source, "imported", c.runImport)
		},
	}
	source.add(c, cmd)
	cmd.Flags().StringVar(&snapshot, "etcd-snapshot", "", "`FILE` import an etcd store from this saved snapshot or copy of member/snap/db")
	cmd.Flags().BoolVar(&skipUsers, "skip-etcd-users", false, "with --etcd-snapshot, leave out etcd's users and roles, so that no password protects the keys")
	cmd.Flags().BoolVar(&unclean, "allow-unclean", false, "with --etcd-snapshot, accept the database of a member that is running or has crashed, which may lack its last writes")
	cmd.Flags().Var(&revisions, "revisions", "with --etcd-snapshot, "+revisionsUsage)
	cmd.Flags().BoolVar(&verify, "verify", false, "instead of writing, compare every stored value with the source, as the verify command does")
	return cmd
}

func newVerify(c *invocation) *cobra.Command {
	var source sourceFlags
	cmd := &cobra.Command{
		Use:   "verify (--from-dir DIR | --jsonl FILE | --json FILE | --csv FILE)",
		Short: "Compare imported keys with their source; report the first difference with exit code 1",
		Args:  exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.transfer(cmd, &source, "verified", runVerify)
		},
	}
	source.add(c, cmd)
	return cmd
}

// runImport imports the items, and reports the keys that thereby lose their TTL or lease.
func (c *invocation) runImport(
	ctx context.Context, db *client.Client, all items, o transfer.Options,
) (transfer.Summary, error) {
	searching, cancel := context.WithTimeout(ctx, timeCheckMax)
	defer cancel()
	removals, failed := transfer.TrackRemovals(searching, db, o.OpTimeout)
	if failed == nil {
		defer removals.Close()
		o.Written = func(item *transfer.Item) { removals.Wrote(ctx, item.Key, !item.Expires.IsZero()) }
	}
	sum, err := transfer.Import(ctx, transfer.KeyspaceOf(db), all, o)
	var n int64
	if failed == nil {
		n, failed = removals.Count(ctx)
	}
	switch {
	case failed == nil && n > 0:
		warnf(c, "this import has removed the TTL or lease of %s, which will not expire", plural(n, "key"))
	case failed != nil && sum.Keys > 0:
		warnf(c, "it is unknown whether this import has replaced keys that had a TTL or lease, because the search for them failed: %v", kv.AsError(failed))
	}
	return sum, err
}

func runVerify(ctx context.Context, db *client.Client, all items, o transfer.Options) (transfer.Summary, error) {
	searching, cancel := context.WithTimeout(ctx, timeCheckMax)
	defer cancel()
	if expiring, err := transfer.TrackRemovals(searching, db, o.OpTimeout); err == nil { // else each key is looked up
		expiring.Close()
		o.Permanent = expiring.Permanent
	}
	return transfer.Verify(ctx, transfer.KeyspaceOf(db), all, o)
}

type transferFunc func(context.Context, *client.Client, items, transfer.Options) (transfer.Summary, error)

// transfer runs an import or a verification. It prints the summary even if the run fails.
func (c *invocation) transfer(cmd *cobra.Command, source *sourceFlags, verb string, run transferFunc) error {
	all, closer, err := source.open(c, cmd)
	if err != nil {
		return err
	}
	defer closer()
	connectCtx, cancel := c.within(cmd.Context())
	db, err := pinnedClient(connectCtx, c)
	err = cause(connectCtx, err)
	cancel()
	if err != nil {
		return err
	}
	meter := c.progressMeter(verb)
	meter.source = source.position
	sum, err := run(cmd.Context(), db, all, transfer.Options{
		Workers: source.workers, RetryFor: source.retryFor, OpTimeout: c.globals.timeout, Progress: meter.show,
		Repeats: source.dir == "", // only a directory tree cannot repeat a key
		Skipped: func(key []byte, why string) {
			meter.clear()
			fmt.Fprintf(c.app.err, "skipped %s: %s\n", c.noticeKey(key), why)
		},
	})
	meter.clear()
	c.note = plural(sum.Keys, "key")
	if verb == "imported" {
		c.note = plural(sum.Keys-sum.Replaced.Rows, "key")
		c.reportReplaced(sum)
	}
	switch {
	case err != nil:
	case sum.Keys == 0 && sum.Skipped > 0:
		warnf(c, "nothing was %s, because every key of the source was skipped", verb)
	case sum.Keys == 0:
		warnf(c, "nothing was %s, because the source has no keys", verb)
	}
	if printErr := c.one(summaryRecord(sum, verb), ""); err == nil {
		err = printErr
	}
	if err != nil {
		return err
	}
	return source.checkLosses(sum, verb)
}

// reportReplaced warns if an import produced fewer keys than rows because keys were repeated.
func (c *invocation) reportReplaced(s transfer.Summary) {
	r := s.Replaced
	if r.Rows > 0 {
		fmt.Fprintf(c.app.err, "%s replaced by a later row with the same key, such as %s: %s left %s\n",
			plural(r.Rows, "row"), literal.FormatKey([]byte(r.Example)),
			plural(s.Keys, "row"), plural(s.Keys-r.Rows, "key"))
	}
	if r.AtLeast {
		fmt.Fprintln(c.app.err, "there were too many keys to check all of them for repeats: the count of replaced rows is a lower bound")
	}
}

func summaryRecord(s transfer.Summary, verb string) output.Record {
	seconds := s.Elapsed.Seconds()
	rate := 0.0
	if seconds > 0 {
		rate = float64(s.Keys) / seconds
	}
	r := output.Record{
		{Name: verb, Value: s.Keys},
		{Name: "bytes", Value: output.Size(s.Bytes)},
		{Name: "skipped", Value: s.Skipped},
		{Name: "retries", Value: s.Retries},
		{Name: "seconds", Value: seconds},
		{Name: "keys_per_second", Value: rate},
	}
	if verb != "imported" {
		return append(r, output.Field{Name: "longest_read_gap", Value: s.LongestGap})
	}
	return append(r, output.Field{Name: "longest_write_gap", Value: s.LongestGap},
		output.Field{Name: "replaced", Value: s.Replaced.Rows})
}

// exportFileName matches the names of files for export's formats. In import, --jsonl and --csv take
// such a name, but in export it would be a prefix that matches nothing.
var exportFileName = regexp.MustCompile(`(?i)\.(jsonl?|ndjson|csv|tsv)(\.gz|\.zst)?$`)

func newExport(c *invocation) *cobra.Command {
	var flags rangeFlags
	var lines, table, withoutExpiry, withoutLeases bool
	var dir string
	cmd := &cobra.Command{
		Use:   "export [PREFIX]",
		Short: "Export a consistent snapshot of keys and values as JSON lines, CSV or files",
		Long: `export writes a consistent snapshot of the keys under PREFIX. No format holds leases, and --to-dir holds no
expiry times either. If a key thereby becomes permanent, the export is still complete, but the exit code is 1, unless
--without-leases or --without-expiry accepts that.

To write a file, add > FILE. A PREFIX that ends like the name of one, as in .jsonl or .csv, needs --literal.`,
		Args: between(0, "[PREFIX]"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && dir == "" && !c.globals.literal && exportFileName.MatchString(args[0]) {
				return usage("%q looks like a file, but export takes a prefix and writes to standard output: "+
					"write > FILE in a shell, or add --literal if it is a prefix", args[0])
			}
			r, err := flags.read(c, cmd, args)
			if err != nil {
				return err
			}
			if lines && table || (lines || table) && dir != "" {
				return usage("--jsonl, --csv and --to-dir are mutually exclusive")
			}
			if table {
				c.format = output.Sheet
			} else if lines {
				c.format = output.JSONLines
			}
			ctx, touch, cancel := c.idle(cmd.Context())
			defer cancel()
			db, err := c.client(ctx)
			if err != nil {
				return cause(ctx, err)
			}
			dir := c.text(dir)
			var lost lostLifetimes
			pairs := lost.count(transfer.Export(ctx, db, r,
				transfer.ExportOptions{WithoutExpiry: withoutExpiry, Alive: touch}))
			if err := c.export(pairs, dir, touch); err != nil {
				return cause(ctx, err)
			}
			return lost.check(dir != "", withoutLeases)
		},
	}
	flags.add(cmd)
	cmd.Flags().BoolVar(&lines, "jsonl", false, "write JSON lines to standard output (the default)")
	cmd.Flags().BoolVar(&table, "csv", false, "write CSV for spreadsheets to standard output, like -o sheet")
	cmd.Flags().BoolVar(&withoutExpiry, "without-expiry", false, "omit expiry times and leases, so that the keys never expire once imported")
	cmd.Flags().BoolVar(&withoutLeases, "without-leases", false, "accept that keys with a lease outlive it once imported, but keep expiry times")
	cmd.Flags().StringVar(&dir, "to-dir", "", "`DIR` write each value to a file under this directory, using its key as the path")
	return cmd
}

// lostLifetimes counts the exported keys whose lifetime a format may be unable to hold.
type lostLifetimes struct{ leased, expiring int64 }

func (l *lostLifetimes) count(pairs iter.Seq2[transfer.Lasting, error]) iter.Seq2[transfer.Lasting, error] {
	return func(yield func(transfer.Lasting, error) bool) {
		pairs(func(p transfer.Lasting, err error) bool {
			if p.Leased {
				l.leased++
			}
			if !p.Expires.IsZero() {
				l.expiring++
			}
			return yield(p, err)
		})
	}
}

// check fails if an import of the export would let keys live longer.
func (l *lostLifetimes) check(toFiles, withoutLeases bool) error {
	switch {
	case toFiles && l.expiring > 0:
		return fmt.Errorf("all keys were exported, but files keep no TTLs, so %s would never expire once imported: use --jsonl or --csv, or accept that with --without-expiry",
			plural(l.expiring, "key"))
	case l.leased > 0 && !withoutLeases:
		return fmt.Errorf("all keys were exported, but leases are not, so %s would outlive the lease once imported: use kvcli backup, or accept that with --without-leases or --without-expiry",
			plural(l.leased, "key"))
	}
	return nil
}

// export writes pairs to standard output, or to files under dir if dir is set. It prints a summary
// only in the second case, so that the summary never mixes with the data.
func (c *invocation) export(pairs iter.Seq2[transfer.Lasting, error], dir string, touch func()) error {
	meter := c.progressMeter("exported")
	if dir == "" && c.app.outTTY { // the keys themselves show the progress
		meter = &progressMeter{}
	}
	touched := func(yield func(transfer.Lasting, error) bool) {
		defer meter.clear()
		var done transfer.Progress
		began := time.Now()
		for p, err := range pairs {
			touch()
			done.Keys = done.Keys + 1
			done.Bytes = done.Bytes + int64(len(p.Value))
			if meter.w != nil && time.Since(began)-done.Elapsed >= progressEvery {
				done.Elapsed = time.Since(began)
				meter.show(done)
			}
			if !yield(p, err) {
				return
			}
		}
	}
	if dir == "" {
		write := transfer.ExportLines
		if c.format == output.Sheet {
			write = transfer.ExportSheet
		}
		sum, err := write(c.app.out, touched)
		c.note = plural(sum.Keys, "key")
		return err
	}
	sum, err := transfer.ExportTree(dir, touched)
	c.note = plural(sum.Keys, "key")
	if printErr := c.one(output.Record{
		{Name: "exported", Value: sum.Keys},
		{Name: "bytes", Value: output.Size(sum.Bytes)},
		{Name: "seconds", Value: sum.Elapsed.Seconds()},
	}, ""); err == nil {
		err = printErr
	}
	return err
}
