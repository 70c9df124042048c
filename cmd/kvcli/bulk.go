package main

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/cmd/kvcli/backup"
	"github.com/kvd-db/kvd/cmd/kvcli/literal"
	"github.com/kvd-db/kvd/cmd/kvcli/output"
	"github.com/kvd-db/kvd/cmd/kvcli/store"
	"github.com/kvd-db/kvd/cmd/kvcli/transfer"
)

func newImport(c *invocation) *cobra.Command {
	var source sourceFlags
	var verify bool
	var snapshot string
	var skipUsers bool
	revisions := backup.RevisionsExact
	cmd := &cobra.Command{
		Use:   "import (--from-dir DIR | --jsonl FILE | --json FILE | --csv FILE | --etcd-snapshot FILE)",
		Short: "Import keys from files or from an etcd snapshot",
		Long: `import writes one key for each file in a directory tree, each JSON object, or each CSV row (see kvcli help formats).
A file may be compressed with gzip or zstd. Up to 1,000 keys of a partition share a commit, whatever their order.
It retries each write until the write is known to have succeeded, and never applies a write twice.
Files that cannot be values, such as links and oversized files, are skipped, counted and listed on standard error.

With --etcd-snapshot, import creates the revisioned keyspace given by --keyspace from a file that
etcdctl snapshot save took from etcd or kvd. It preserves keys, history, revisions and leases, so watchers
can resume, and etcd's users and roles. If the source accepted writes after the snapshot was saved, add --revisions jump.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if snapshot != "" {
				return c.importSnapshot(cmd, c.text(snapshot), revisions, source.retryFor, skipUsers)
			}
			if cmd.Flags().Changed("revisions") {
				return usage("--revisions needs --etcd-snapshot")
			}
			if skipUsers {
				return usage("--skip-etcd-users needs --etcd-snapshot")
			}
			if verify {
				return c.transfer(cmd, &source, "verified", runVerify)
			}
			return c.transfer(cmd, &source, "imported", func(ctx context.Context, s store.Store, all items, o transfer.Options) (transfer.Summary, error) {
				all, warn := countRemovals(ctx, c, s, all)
				sum, err := transfer.Import(ctx, s, all, o)
				if refused := exitCode(err) == exitDenied && sum.Keys == 0; !refused {
					warn()
				}
				return sum, err
			})
		},
	}
	source.add(c, cmd)
	cmd.Flags().StringVar(&snapshot, "etcd-snapshot", "", "`FILE` import an etcd store from this saved snapshot or copy of member/snap/db")
	cmd.Flags().BoolVar(&skipUsers, "skip-etcd-users", false, "with --etcd-snapshot, leave out etcd's users and roles, so that no password protects the keys")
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

func runVerify(ctx context.Context, s store.Store, all items, o transfer.Options) (transfer.Summary, error) {
	return transfer.Verify(ctx, s, all, o)
}

type transferFunc func(context.Context, store.Store, items, transfer.Options) (transfer.Summary, error)

// transfer runs an import or a verification. It prints the summary even if the run fails.
func (c *invocation) transfer(cmd *cobra.Command, source *sourceFlags, verb string, run transferFunc) error {
	all, closer, err := source.open(c, cmd)
	if err != nil {
		return err
	}
	defer closer()
	connectCtx, cancel := c.within(cmd.Context())
	s, err := pinnedStore(connectCtx, c)
	err = cause(connectCtx, err)
	cancel()
	if err != nil {
		return err
	}
	meter := c.progressMeter(verb)
	meter.source = source.position
	expiring := int64(0)
	counted := func(yield func(transfer.Item, error) bool) {
		all(func(item transfer.Item, err error) bool {
			if item.Skip == "" && !item.Expires.IsZero() {
				expiring++
			}
			return yield(item, err)
		})
	}
	sum, err := run(cmd.Context(), s, counted, transfer.Options{
		Workers: source.workers, RetryFor: source.retryFor, OpTimeout: c.globals.timeout, Progress: meter.show,
		Repeats: source.dir == "", // only a directory tree cannot repeat a key
		Skipped: func(key []byte, why string) {
			meter.clear()
			fmt.Fprintf(c.app.err, "skipped %s: %s\n", literal.Format(key), why)
		},
	})
	meter.clear()
	c.note = plural(sum.Keys-sum.Replaced.Rows, "key")
	c.reportReplaced(sum)
	switch {
	case err != nil:
	case sum.Keys == 0 && sum.Skipped > 0:
		warnf(c, "nothing was %s, because every key of the source was skipped", verb)
	case sum.Keys == 0:
		warnf(c, "nothing was %s, because the source has no keys", verb)
	case verb == "verified" && expiring > 0:
		warnf(c, "only values were compared, not the expiry times of %s: kvcli ttl shows them", plural(expiring, "key"))
	}
	if printErr := c.one(summaryRecord(sum, verb), ""); err == nil {
		err = printErr
	}
	if err == nil && source.strict && sum.Skipped > 0 {
		return fmt.Errorf("%s skipped, all others %s", plural(sum.Skipped, "key"), verb)
	}
	return err
}

// reportReplaced warns if an import produced fewer keys than rows because keys were repeated.
func (c *invocation) reportReplaced(s transfer.Summary) {
	r := s.Replaced
	if r.Rows > 0 {
		fmt.Fprintf(c.app.err, "%s replaced by a later row with the same key, such as %s: %s left %s\n",
			plural(r.Rows, "row"), literal.Format([]byte(r.Example)), plural(s.Keys, "row"), plural(s.Keys-r.Rows, "key"))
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
	return append(r, output.Field{Name: "longest_write_gap", Value: s.LongestGap}, output.Field{Name: "replaced", Value: s.Replaced.Rows})
}

func newExport(c *invocation) *cobra.Command {
	var flags rangeFlags
	var lines, table, withoutExpiry bool
	var dir string
	cmd := &cobra.Command{
		Use:   "export [PREFIX]",
		Short: "Export a consistent snapshot of keys and values as JSON lines, CSV or files",
		Args:  between(0, "[PREFIX]"),
		RunE: func(cmd *cobra.Command, args []string) error {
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
			s, err := c.store(ctx)
			if err != nil {
				return cause(ctx, err)
			}
			dir := c.text(dir)
			if dir != "" && !withoutExpiry { // reading the expiry times could fail, as they are retained for less long
				c.printNotice("note: files keep no TTLs or leases, so imported keys will not expire; --without-expiry omits this note")
			}
			return cause(ctx, c.export(s.Export(ctx, r, store.ExportOptions{WithoutExpiry: withoutExpiry || dir != "", Alive: touch}), dir, touch))
		},
	}
	flags.add(cmd)
	cmd.Flags().BoolVar(&lines, "jsonl", false, "write JSON lines to standard output (the default)")
	cmd.Flags().BoolVar(&table, "csv", false, "write CSV for spreadsheets to standard output, like -o sheet")
	cmd.Flags().BoolVar(&withoutExpiry, "without-expiry", false, "omit expiry times, so that the keys never expire once imported")
	cmd.Flags().StringVar(&dir, "to-dir", "", "`DIR` write each value to a file under this directory, using its key as the path")
	return cmd
}

// export writes pairs to standard output, or to files under dir if dir is set. It prints a summary
// only in the second case, so that the summary never mixes with the data.
func (c *invocation) export(pairs iter.Seq2[store.Lasting, error], dir string, touch func()) error {
	leased := int64(0)
	defer func() {
		if leased > 0 {
			warnf(c, "leases are not exported, so %s will outlive the lease once imported", plural(leased, "key"))
		}
	}()
	meter := c.progressMeter("exported")
	if dir == "" && c.app.outTTY { // the keys themselves show the progress
		meter = &progressMeter{}
	}
	touched := func(yield func(store.Lasting, error) bool) {
		defer meter.clear()
		var done transfer.Progress
		began := time.Now()
		for p, err := range pairs {
			if touch(); p.Leased {
				leased++
			}
			done.Keys, done.Bytes = done.Keys+1, done.Bytes+int64(len(p.Value))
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
		{Name: "exported", Value: sum.Keys}, {Name: "bytes", Value: output.Size(sum.Bytes)}, {Name: "seconds", Value: sum.Elapsed.Seconds()},
	}, ""); err == nil {
		err = printErr
	}
	return err
}
