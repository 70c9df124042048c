package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/transfer"
	"github.com/kvd-db/kvd/internal/cli/undo"
	"github.com/kvd-db/kvd/kv"
)

const undoLong = `undo restores the keys under PREFIX that were deleted in an interval, with their last values, TTLs and
leases. With --all-changes, it instead returns every changed key to its state before the interval.
It prints a plan, and writes only with --yes.

A bound is a version that kvcli printed, or a time such as 2026-11-24T10:00:00Z or -10m. In an etcd
keyspace it is a revision. If you know the first and the last commit, give them to --since and --until.

An undo is not atomic. If it is interrupted, run the command that it printed. The result counts these keys:
  restored            They get their old value.
  removed             --all-changes deletes them, because they had no value before the interval, or one
                      whose TTL or lease has ended.
  already_done        One later write has reverted them, normally that of an earlier attempt.
  expired             They stay deleted, because the TTL of the old value has elapsed.
  skipped             They were written after the interval or, without --all-changes, after their
                      deletion. They are left alone, even if they are absent again.
  deleted_repeatedly  The interval deleted them more than once, and only the last deleted value returns.
  lease_ended         Their old value cannot return, because its lease was revoked or has run out.

The undo names the keys of the last three kinds, and the exit code is then 4.`

// undoSamples is the number of keys that a plan names for each outcome.
const undoSamples = 5

// undoReasons explains the outcomes that the user must check.
var undoReasons = map[undo.Outcome]string{
	undo.Skipped:         "written after the interval",
	undo.Recreated:       "deleted and written again in the interval",
	undo.Repeated:        "deleted more than once in the interval, of which only the last deletion can be undone",
	undo.Unleased:        "not restored, because the lease has ended",
	undo.RemovedUnleased: "removed instead of restored, because the lease of the old value has ended",
}

type undoFlags struct {
	after, since, until string
	allChanges, yes     bool
}

func newUndo(c *invocation) *cobra.Command {
	var flags undoFlags
	cmd := &cobra.Command{
		Use:               "undo PREFIX (--after T1 | --since T1) --until T2",
		Short:             "Restore the keys that were deleted or changed in an interval",
		Long:              undoLong,
		ValidArgsFunction: firstOnly(c.completeKeys),
	}
	f := cmd.Flags()
	f.StringVar(&flags.after, "after", "", "`T1` undo the commits after this version, time or revision")
	f.StringVar(&flags.since, "since", "", "`T1` like --after, but include the commit at T1")
	f.StringVar(&flags.until, "until", "", "`T2` undo the commits up to and including this version, time or revision")
	f.BoolVar(&flags.allChanges, "all-changes", false, "also revert overwrites, and delete the keys that were created")
	f.BoolVar(&flags.yes, "yes", false, "carry out the plan")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if f.Changed("after") == f.Changed("since") || flags.after+flags.since == "" || flags.until == "" {
			return usage("specify the interval with --until, and either --after or --since")
		}
		if len(args) == 1 && args[0] == "" { // probably an unset shell variable
			return usage(`PREFIX is empty: to cover the whole keyspace, write '""' and add --notation`)
		}
		return exactly("PREFIX")(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		u, err := openUndo(c, cmd, &flags, args[0])
		if err != nil {
			return err
		}
		defer u.Close()
		if err = u.run(cmd.Context(), flags.yes); kv.KindOf(err) == kv.TooOld {
			return errors.New(kv.AsError(err).Message) // the kind's usual remedy is for reads
		}
		return err
	}
	return cmd
}

// undoRun is one undo command.
type undoRun struct {
	*undo.Undo
	c   *invocation
	cmd *cobra.Command
}

func openUndo(c *invocation, cmd *cobra.Command, flags *undoFlags, prefix string) (*undoRun, error) {
	words, err := c.parse(prefix)
	if err != nil {
		return nil, err
	}
	ctx, cancel := c.within(cmd.Context())
	defer cancel()
	db, err := pinnedClient(ctx, c)
	if err != nil {
		return nil, cause(ctx, err)
	}
	ks, failed := db.Admin().Router().Keyspace(ctx, db.Keyspace())
	if failed != nil {
		return nil, cause(ctx, failed)
	}
	o := undo.Options{Keyspace: ks, Prefix: words[0], AllChanges: flags.allChanges, Timeout: c.globals.timeout}
	o.End = prefixEnd(c, prefix, o.Prefix)
	if o.After, err = parseUndoBound(ctx, c, ks, c.text(cmp.Or(flags.after, flags.since)),
		flags.since != ""); err != nil {
		return nil, err
	}
	if o.Until, err = parseUndoBound(ctx, c, ks, c.text(flags.until), false); err != nil {
		return nil, err
	}
	if flags.since != "" && o.After > 1 { // no commit has the revision 1
		o.After--
	}
	u, failed := undo.Open(cmd.Context(), db.Admin().Router(), o)
	if failed != nil {
		return nil, failed
	}
	return &undoRun{u, c, cmd}, nil
}

// parseUndoBound returns the last Point that word names or, if first is set, the first one.
func parseUndoBound(ctx context.Context, c *invocation, ks kv.Keyspace, word string, first bool) (undo.Point, error) {
	n, err := strconv.ParseUint(word, 10, 63)
	switch revisioned := ks.Scheme == kv.SchemeRevisioned; {
	case revisioned && err != nil:
		return 0, usage("%q is not a revision: the history of the etcd keyspace %q is addressed only by revisions", word, ks.Name)
	case revisioned:
		return undo.Point(n), nil
	case err == nil && n < dateMin:
		return 0, usage("%d looks like a revision, but %q is not an etcd keyspace: pass --keyspace, or give a version or a time", n, ks.Name)
	}
	parse := parseTimestamp
	if first {
		parse = parseFirstTimestamp
	}
	at, err := parse(word)
	if err == nil {
		err = c.checkTime(ctx, word)
	}
	return undo.Point(at), err
}

// run prints the plan and, if yes is set, carries it out. Apply examines every key again, so its
// result can differ from the plan if other clients write meanwhile.
func (u *undoRun) run(ctx context.Context, yes bool) error {
	labels := map[undo.Outcome]string{
		undo.Restored: "restore", undo.Removed: "remove", undo.Expired: "expired", undo.Skipped: "skip",
		undo.Recreated: "skip", undo.Repeated: "check",
		undo.Unleased: "check", undo.RemovedUnleased: "check",
	}
	meter := u.c.progressMeter("examined")
	n, err := u.Plan(ctx, u.reporter(meter, labels, undoSamples))
	meter.clear()
	if err != nil {
		return err
	}
	if n == (undo.Counts{}) {
		u.c.printNotice(u.nothingFound())
		return u.print(n, !yes)
	}
	u.c.printNotice(fmt.Sprintf("plan: restore %s, and remove %d%s",
		plural(n[undo.Restored], "key"), n.Removals(), undoExceptions(n)))
	u.c.printNotice("An undo is not atomic, and skipped keys may not fit the restored ones.")
	if u.AllChanges && n[undo.Restored]+n.Removals() > 0 {
		warnf(u.c, "--all-changes also lowers counters and fencing tokens that are stored under the prefix")
	}
	line := undoLine(u.c, u.cmd, u.Options, "--yes")
	if !yes {
		u.c.printNotice("Nothing was written. To carry out the plan, run: " + line)
		return u.print(n, true)
	}
	u.c.printNotice("If this is interrupted, run: " + line)
	meter = u.c.progressMeter("finished")
	labels = map[undo.Outcome]string{
		undo.Skipped: "skipped", undo.Recreated: "skipped", undo.Repeated: "check",
		undo.Unleased: "check", undo.RemovedUnleased: "check",
	}
	finished := interrupt.Finishing() // it completes the batch in flight
	n, err = u.Apply(ctx, u.reporter(meter, labels, 0))
	finished()
	meter.clear()
	if err != nil {
		u.c.printNotice(fmt.Sprintf("at least %s reverted before the error",
			plural(n[undo.Restored]+n.Removals(), "key")))
		return err
	}
	if err := u.print(n, false); err != nil || undoExceptions(n) == "" {
		return err
	}
	return kv.Errorf(kv.Exists, "the undo is complete%s: check those keys with kvcli history, or in an etcd keyspace with etcdctl get --rev", undoExceptions(n))
}

// undoExceptions returns a clause that counts the keys to check, or "" if there are none.
func undoExceptions(n undo.Counts) string {
	var parts []string
	for o, count := range n {
		if reason := undoReasons[undo.Outcome(o)]; reason != "" && count > 0 {
			parts = append(parts, plural(count, "key")+" "+reason)
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return ", except for " + strings.Join(parts, "; and ")
}

// nothingFound explains an empty plan, whose usual cause is a mistake in the command.
func (u *undoRun) nothingFound() string {
	var after, until any = u.After, u.Until
	if u.Keyspace.Scheme != kv.SchemeRevisioned {
		after, until = kv.Timestamp(u.After), kv.Timestamp(u.Until)
	}
	change, more := "deleted", "; --all-changes also covers overwrites"
	if u.AllChanges {
		change, more = "changed", ""
	}
	return fmt.Sprintf("nothing to undo: the commits after %v until %v left no key under %s %s in keyspace %q: check --keyspace, the prefix and the interval%s",
		after, until, formatPrefix(u.Prefix, u.End), change, u.Keyspace.Name, more)
}

// reporter returns a function that shows progress, and names the keys whose outcome has a label.
// Unless most is 0, it names that many for each outcome.
func (u *undoRun) reporter(
	meter *progressMeter, labels map[undo.Outcome]string, most int64,
) func([]byte, undo.Outcome) {
	var seen undo.Counts
	var progress transfer.Progress
	began := time.Now()
	return func(key []byte, o undo.Outcome) {
		seen[o]++
		if labels[o] != "" && (most == 0 || seen[o] <= most) {
			meter.clear()
			line := labels[o] + " " + u.c.noticeKey(key)
			if o.NeedsCheck() && o != undo.Skipped { // scripts read the plain line as "written after the interval"
				line += " (" + undoReasons[o] + ")"
			}
			u.c.printNotice(line)
		}
		progress.Keys++
		if meter.w != nil && time.Since(began)-progress.Elapsed >= progressEvery {
			progress.Elapsed = time.Since(began)
			fmt.Fprintf(meter.w, "%s%s %d keys", eraseLine, meter.verb, progress.Keys)
		}
	}
}

func (u *undoRun) print(n undo.Counts, dryRun bool) error {
	u.c.note = plural(n[undo.Restored]+n.Removals(), "key")
	return u.c.one(output.Record{
		{Name: "restored", Value: n[undo.Restored]},
		{Name: "removed", Value: n.Removals()},
		{Name: "already_done", Value: n[undo.Done]},
		{Name: "skipped", Value: n[undo.Skipped] + n[undo.Recreated]},
		{Name: "expired", Value: n[undo.Expired]},
		{Name: "dry_run", Value: dryRun},
		{Name: "deleted_repeatedly", Value: n[undo.Repeated]},
		{Name: "lease_ended", Value: n[undo.Unleased] + n[undo.RemovedUnleased]},
	}, "restored")
}
