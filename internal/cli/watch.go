package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

const watchLong = `watch prints each change to the keys that begin with PREFIX, as whole transactions in commit order. The last
line of each transaction has a resume token in the field resume. Pass the token to --from to continue from
that point, even after a restart of kvcli or the cluster. The field expired marks the deletion of a key whose
TTL or lease has ended.

With -- CMD ARGS, watch runs a command for each transaction instead. The command receives the same lines
as JSON on standard input, and the resume token in $KVD_RESUME. If the command fails, watch stops and
prints the token to resume from.`

// watchFlags holds the flags of the watch command.
type watchFlags struct {
	from                    string
	initial, prev, resolved bool
	batch                   bool
	limit                   int
}

func newWatch(c *invocation) *cobra.Command {
	var w watchFlags
	cmd := &cobra.Command{
		Use:               "watch [PREFIX] [-- CMD ARGS...]",
		Short:             "Print changes to keys until interrupted",
		Long:              watchLong,
		ValidArgsFunction: c.completeKey,
	}
	f := cmd.Flags()
	f.StringVar(&w.from, "from", "", "`T` start after this resume token from an earlier watch, or after this version or time")
	f.BoolVar(&w.initial, "initial", false, "print the existing keys before the changes")
	f.BoolVar(&w.prev, "prev", false, "include the previous value with each change")
	f.BoolVar(&w.resolved, "resolved", false, "every few seconds, print the version up to which all changes have been reported")
	f.BoolVar(&w.batch, "batch", false, "run the command once for all transactions that are ready, instead of once for each")
	f.IntVar(&w.limit, "limit", 0, "`N` stop after this many transactions; 0 means no limit")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if n := cmd.ArgsLenAtDash(); n >= 0 {
			if len(args) == n {
				return usage("a command must follow --")
			}
			args = args[:n]
		}
		return between(0, "[PREFIX]")(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var run []string
		if n := cmd.ArgsLenAtDash(); n >= 0 {
			args, run = args[:n], c.texts(args[n:])
		}
		opts, err := w.options()
		if err != nil {
			return err
		}
		if err := c.checkTime(cmd.Context(), w.from); err != nil {
			return err
		}
		opts = append(opts, client.OnWait(func(why error) {
			fmt.Fprintf(c.app.err, "the watch is stalled: %s; kvcli locks shows whether a transaction is blocking it\n", explain(why))
		}))
		var r client.Range
		if len(args) > 0 {
			words, err := c.parse(args[0])
			if err != nil {
				return err
			}
			r.Start = words[0]
			r.End = prefixEnd(c, args[0], words[0])
		}
		ctx := cmd.Context()
		opening, cancel := c.within(ctx)
		defer cancel()
		db, err := c.client(opening)
		if err != nil {
			return cause(opening, err)
		}
		return c.watch(ctx, db.Watch(ctx, r, opts...), &w, run)
	}
	return cmd
}

// options converts the flags into watch options, including the starting point.
func (w *watchFlags) options() (opts []client.WatchOption, _ error) {
	if w.limit < 0 {
		return nil, usage("--limit %d: must be 0 or more", w.limit)
	}
	if w.initial {
		opts = append(opts, client.WithInitialScan())
	}
	if w.prev {
		opts = append(opts, client.WithPrev())
	}
	if strings.HasPrefix(w.from, client.ResumePrefix) {
		return append(opts, client.ResumeFrom(client.ResumeToken(w.from))), nil
	}
	if w.from == "" {
		return opts, nil
	}
	after, err := parseTimestamp(w.from)
	return append(opts, client.FromTimestamp(after)), err
}

// errWatchLost marks the error of a watch that cannot be resumed.
var errWatchLost = errors.New("the watch has missed changes")

// watch prints events, or runs the command in run once per transaction.
func (c *invocation) watch(
	ctx context.Context, events func(func(client.Event, error) bool), w *watchFlags, run []string,
) (err error) {
	l := c.list().Like(watchRecord(&client.Event{}, w.prev))
	input := &bytes.Buffer{}
	if len(run) > 0 {
		l = output.NewList(input, output.JSONLines)
	}
	// token is the newest resume token whose events were all printed or handled by the command, and
	// told counts the transactions. Resuming there may repeat some, but skips none.
	token, told := "", 0
	for e, failed := range events {
		if failed != nil {
			err = failed
			break
		}
		if e.Kind == client.Resolved && token == "" {
			fmt.Fprintf(c.app.err, "watching from %s\n", e.Resume)
		}
		if e.Kind != client.Resolved || w.resolved && token != "" {
			if err = l.Row(watchRecord(&e, w.prev)); err != nil {
				return err
			}
		}
		if len(e.Resume) == 0 {
			continue
		}
		if e.Kind != client.Resolved {
			told++
		}
		if w.batch && e.More && told != w.limit {
			continue
		}
		if err = l.Flush(); err == nil && len(run) > 0 && input.Len() > 0 {
			err = c.runWatched(ctx, run, input, string(e.Resume))
		}
		if err != nil {
			break
		}
		token = string(e.Resume)
		if w.limit > 0 && told == w.limit {
			return c.listed(l)
		}
	}
	if kv.KindOf(err) == kv.TooOld {
		err = errors.Join(err, errWatchLost)
	} else if token != "" {
		fmt.Fprintf(c.app.err, "resume with --from %s\n", token)
	}
	if closed := c.listed(l); err == nil {
		err = closed
	}
	return err
}

// watchRecord returns the output row for one event.
func watchRecord(e *client.Event, prev bool) output.Record {
	var key, value, before, id, resume any
	if e.Kind != client.Resolved {
		key = output.Key(e.Pair.Key)
	}
	if e.Kind == client.Put {
		value = output.Bytes(e.Pair.Value)
	}
	if !e.TxID.IsZero() {
		id = e.TxID.String()
	}
	r := output.Record{
		{Name: "kind", Value: e.Kind.String()},
		{Name: "key", Value: key},
		{Name: "value", Value: value},
		{Name: "version", Value: e.Pair.Version},
	}
	if prev {
		if e.Prev != nil {
			before = output.Bytes(e.Prev.Value)
		}
		r = append(r, output.Field{Name: "prev", Value: before})
	}
	if len(e.Resume) > 0 {
		resume = string(e.Resume)
	}
	return append(r, output.Field{Name: "id", Value: id}, output.Field{Name: "resume", Value: resume},
		output.Field{Name: "expired", Value: e.Expired})
}

// runWatched runs the user's command with one transaction's events as its input.
func (c *invocation) runWatched(ctx context.Context, run []string, input *bytes.Buffer, resume string) error {
	cmd := exec.CommandContext(ctx, run[0], run[1:]...)
	cmd.Stdin = bytes.NewReader(input.Bytes())
	cmd.Stdout = c.app.out
	cmd.Stderr = c.app.err
	cmd.Env = append(os.Environ(), "KVD_RESUME="+resume)
	input.Reset()
	if err := cmd.Run(); err != nil {
		return kv.Errorf(kv.Internal, "%s: %v", run[0], err)
	}
	return nil
}
