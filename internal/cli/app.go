package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/opentx"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/shell"
	"github.com/kvd-db/kvd/internal/literal"
	"github.com/kvd-db/kvd/internal/router/target"
	"github.com/kvd-db/kvd/internal/transport/dial"
	"github.com/kvd-db/kvd/kv"
)

// streams holds the standard streams and records which of them are terminals.
type streams struct {
	in                    io.Reader
	out, err              io.Writer
	inTTY, outTTY, errTTY bool
}

// mode specifies the source of the commands.
type mode uint8

const (
	modeOnce   mode = iota // a single command from the arguments
	modeScript             // lines read from standard input
	modePrompt             // lines typed interactively
)

// globals holds the flags that every command accepts.
type globals struct {
	target    string
	clusterID string
	certs     string
	login     login
	explicit  explicit
	keyspace  string
	timeout   time.Duration
	format    string
	verbose   bool
	literal   bool
	notation  bool
}

// app holds the state of one kvcli process.
type app struct {
	streams
	args     []string // the process's command line
	mode     mode
	defaults globals // kvcli's own flags, which every line inherits
	// lookupEnv looks up an environment variable.
	lookupEnv func(name string) (string, bool)
	// connect opens a connection to a cluster.
	connect func(ctx context.Context, target string, o connectOptions) (*client.Client, error)
	// adminOf returns the administrative calls of a connection.
	adminOf func(*client.Client) clusterAdmin
	// edit opens the prompt's line editor, which calls complete for tab completion.
	edit func(complete lineCompleter) (editor, error)
	// interruptible returns a context that Ctrl-C cancels.
	interruptible func(context.Context) (context.Context, context.CancelFunc)
	// releaseSignals, which may be nil, ends the handling of signals that suits a single command.
	releaseSignals func()
	connection     connection
	line           editor          // set only while the prompt runs
	session        *opentx.Session // the open transaction, or nil
	used           usedKeyspaces   // by the open transaction
	plain          plainWrites     // of the open transaction
	scripts        int             // nesting depth of running scripts
	usualTarget    string          // the default cluster address, used without --target
	logLevel       *slog.LevelVar  // of the connection, which outlives the line that opened it
	traced         bool            // enables tracing on the next connection
}

// connection is the current connection to a cluster. Lines share it as long as they specify the
// same target and user.
type connection struct {
	target    string
	clusterID string
	certs     string
	login     login
	db        *client.Client
}

// open returns the client for the target and keyspace in g, reconnecting if the target or the
// credentials changed. It refuses such a change while a transaction is open, because that lives in
// the old client.
func (a *app) open(ctx context.Context, g *globals) (*client.Client, error) {
	if g.target == "" {
		return nil, usage("no cluster specified: pass --target HOST:PORT,... or set KVD_TARGET")
	}
	g = g.withTarget()
	if a.session != nil && a.connection.clusterID != g.clusterID {
		return nil, usage("a transaction (%s) is open: commit or rollback before changing --cluster-id", a.session.Name())
	}
	if a.connection.db == nil || a.connection.clusterID != g.clusterID || a.connection.target != g.target ||
		a.connection.certs != g.certs || a.connection.login != g.login {
		if a.session != nil && a.connection.target == g.target {
			return nil, usage("the open transaction (%s) belongs to another user: commit or rollback before changing the user", a.session.Name())
		}
		if a.session != nil {
			return nil, usage("the open transaction (%s) is on %s: commit or rollback before changing --target", a.session.Name(), a.connection.target)
		}
		if err := g.login.check(); err != nil {
			return nil, err
		}
		a.close()
		db, err := a.connect(ctx, g.target, connectOptions{
			ClusterID: g.clusterID, Certs: g.certs, User: g.login.user, Token: g.login.token, TokenFile: g.login.file,
			EtcdPasswordFile: g.login.etcdPasswordFile, Log: a.logger(g), Traced: a.traced || a.mode != modeOnce,
		})
		if kv.KindOf(err) == kv.Unavailable && g.target == kv.AddressDefault {
			err = kv.Errorf(kv.Unavailable, "%s (use --target or KVD_TARGET to connect to another cluster)", kv.AsError(err).Message)
		}
		if err != nil {
			return nil, err
		}
		a.connection = connection{target: g.target, clusterID: g.clusterID, certs: g.certs, login: g.login, db: db}
	}
	if g.keyspace == "" {
		return a.connection.db, nil
	}
	return a.connection.db.In(g.keyspace), nil
}

func (a *app) logger(g *globals) *slog.Logger {
	a.setVerbose(g.verbose)
	return slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: a.logLevel}))
}

func (a *app) setVerbose(verbose bool) {
	a.logLevel = cmp.Or(a.logLevel, new(slog.LevelVar))
	level := slog.LevelError + 1 // above all messages
	if verbose {
		level = slog.LevelDebug
	}
	a.logLevel.Set(level)
}

// close closes the connection, if there is one.
func (a *app) close() {
	if a.connection.db != nil {
		_ = a.connection.db.Close() // a failure leaves nothing to clean up
		a.connection = connection{}
	}
}

// invocation holds the state of one running command.
type invocation struct {
	app        *app
	globals    globals
	format     output.Format
	words      []string       // the command line
	started    bool           // the flags and arguments passed validation
	note       string         // summary for the prompt, such as "3 rows"
	completing bool           // this invocation only computes tab completions
	source     literal.Source // reads files, and standard input at most once
	screen     screenful
	ctx        context.Context // for input that the parsing of an argument waits for
}

// execute runs one command and returns its summary for the prompt. The error is ready to be passed
// to explain.
func (a *app) execute(ctx context.Context, args []string) (note string, err error) {
	c := &invocation{app: a, globals: a.defaults}
	err = c.run(ctx, args)
	return c.note, err
}

// run builds the command tree and runs the command in args.
func (c *invocation) run(ctx context.Context, args []string) error {
	c.completing = slices.Contains(args, cobra.ShellCompRequestCmd) ||
		slices.Contains(args, cobra.ShellCompNoDescRequestCmd)
	c.words = args
	c.ctx = ctx
	c.source.Open = func(path string) (io.Reader, func(), error) { return interrupt.Open(ctx, path) }
	root := newRoot(c)
	root.SetArgs(reorderNegatives(root, args))
	root.SetIn(c.app.in)
	root.SetOut(c.app.out)
	root.SetErr(c.app.err)
	ran, err := root.ExecuteContextC(ctx)
	return c.finish(ctx, ran, err)
}

// finish assigns a kind to a command's error and adds usage information to usage errors.
func (c *invocation) finish(ctx context.Context, ran *cobra.Command, err error) error {
	var reported *reportedError
	if err == nil || errors.Is(err, shell.ErrExit) || errors.As(err, &reported) {
		return err
	}
	var e *kv.Error
	switch known := errors.As(err, &e); {
	case !known && !c.started:
		return explainUsage(ran.Root(), err)
		// Omit the root command's name, as the caller adds "kvcli:".
	case known && e.Kind == kv.Invalid && !c.started && !ran.HasParent():
		return usage("%s; usage: %s", e.Message, ran.UseLine())
	case known && e.Kind == kv.Invalid && !c.started:
		return usage("%s: %s; usage: %s", ran.Name(), e.Message, ran.UseLine())
	// An unknown outcome must be reported as such even after Ctrl-C, because the write may have
	// committed.
	case ctx.Err() != nil && exitCode(err) != exitAmbiguous:
		return kv.Errorf(kv.Canceled, "interrupted")
	case c.globals.target != c.app.usualTarget && !errors.As(err, new(*targetError)):
		return &targetError{cause: err, target: c.globals.shownTarget()}
	}
	return err
}

// client returns the command's client. The time to connect counts against the deadline of ctx.
func (c *invocation) client(ctx context.Context) (*client.Client, error) {
	return c.app.open(ctx, &c.globals)
}

// pinnedClient is like invocation.client, for a command that sends many independent requests. They
// must not continue in a new keyspace of the same name.
func pinnedClient(ctx context.Context, c *invocation) (*client.Client, error) {
	db, err := c.client(ctx)
	if err != nil {
		return nil, err
	}
	return pin(ctx, db)
}

// data returns the open transaction if there is one, and otherwise the client.
func (c *invocation) data(ctx context.Context) (opentx.Data, error) {
	db, err := c.client(ctx)
	if err != nil || c.app.session == nil {
		return direct{db}, err
	}
	return c.app.session.In(c.globals.keyspace), c.app.used.add(ctx, db)
}

// within returns a context that expires after --timeout, for a command that sends one request.
func (c *invocation) within(ctx context.Context) (context.Context, context.CancelFunc) {
	c.awaitNames(ctx)
	return context.WithTimeoutCause(ctx, c.globals.timeout, c.timeoutError())
}

// awaitNames keeps a slow lookup of the target from using up the default timeout. Any other timeout
// was chosen by the user, and includes the lookup.
func (c *invocation) awaitNames(ctx context.Context) {
	if t, err := target.Parse(c.globals.target); err == nil && c.globals.timeout == timeoutDefault {
		dial.Await(ctx, t.Addresses...)
	}
}

func (c *invocation) timeoutError() error {
	return kv.Errorf(kv.Timeout, "no response within %v", c.globals.timeout)
}

// distantDeadline is longer than any command runs.
const distantDeadline = 30 * 24 * time.Hour

// idle returns a context for a command that may run for as long as it makes progress. The context
// is canceled when touch has not been called for --timeout.
func (c *invocation) idle(ctx context.Context) (idle context.Context, touch func(), cancel context.CancelFunc) {
	c.awaitNames(ctx)
	release := func() {}
	if c.globals.timeout > kv.RequestTimeoutDefault { // the client gives up after that, unless there is a deadline
		ctx, release = context.WithTimeout(ctx, distantDeadline)
	}
	idle, end := context.WithCancelCause(ctx)
	timer := time.AfterFunc(c.globals.timeout, func() { end(c.timeoutError()) })
	touch = func() { timer.Reset(c.globals.timeout) }
	return idle, touch, func() { timer.Stop(); end(nil); release() }
}

// cause returns the timeout error that ended ctx if err only reports that ctx ended. Otherwise it
// returns err.
func cause(ctx context.Context, err error) error {
	if k := kv.KindOf(err); err == nil || k != kv.Canceled && k != kv.Timeout && k != kv.Internal || ctx.Err() == nil {
		return err
	}
	if why := context.Cause(ctx); kv.KindOf(why) == kv.Timeout {
		return why
	}
	return err
}

// one prints a single result. In the raw format, it prints only the field named raw.
func (c *invocation) one(r output.Record, raw string) error {
	if c.format == output.Raw && raw != "" {
		for _, f := range r {
			if f.Name == raw {
				r = output.Record{f}
				break
			}
		}
	}
	return output.One(c.app.out, c.printed(), r)
}

// list starts printing a list of results.
func (c *invocation) list() *output.List {
	return output.NewList(c.app.out, c.printed()).AtMost(c.screen.rows)
}

// printed returns the output format, adjusted to be safe if standard output is a terminal.
func (c *invocation) printed() output.Format {
	if c.app.outTTY {
		return c.format.OnTerminal()
	}
	return c.format
}

// listed closes a list and records its row count for the prompt.
func (c *invocation) listed(l *output.List) error {
	c.note = plural(int64(l.Rows()), "row")
	err := l.Close()
	c.screen.noteOmitted(c, l)
	return err
}

func plural(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// document prints a result that is not a record. It writes v as JSON if json or jsonl was requested
// explicitly, and otherwise calls text.
func (c *invocation) document(v any, text func(io.Writer) error) error {
	switch c.globals.format {
	case string(output.JSON), string(output.JSONLines):
		e := json.NewEncoder(c.app.out)
		e.SetEscapeHTML(false)
		if c.format == output.JSON {
			e.SetIndent("", "  ")
		}
		return e.Encode(v)
	}
	return text(c.app.out)
}
