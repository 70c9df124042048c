package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/cli/interrupt"
	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/cli/shell"
)

const rootLong = `kvcli is the command-line client for a kvd cluster. It runs a single command, an interactive prompt
(kvcli without a command on a terminal), or a script (kvcli < FILE). A script has one command per line,
# starts a comment, and the first error stops it. In a prompt or script, begin opens a transaction that
lasts until commit or rollback.

In a prompt or script, keys and values are written as
  word          letters, digits and punctuation, used unchanged
  "a b\n\xff"   quoted, with \n \r \t \" \\ \xNN
  0x00ff        hexadecimal
  b64:AP8=      base64
  @("user",7)   a tuple
  @FILE         the contents of a file
The prompt reads a key as a table, CSV or JSON shows it. In a shell, add --notation for that: an argument
that looks like a notation, or is -, is refused without that flag or --literal. To pass arbitrary data:
  kvcli put --literal -- "$key" "$value"
  kvcli put --value-file FILE KEY   (- for standard input)

Exit codes: 0 ok, 1 error, 2 usage, 3 not found, 4 conflict or failed expectation,
5 unavailable, 6 outcome unknown, 7 not allowed, 124 timeout, 130 interrupted.`

// These are the IDs of the command groups that affect behavior as well as help.
const (
	dataGroup = "data" // commands whose arguments are keys and values
	bulkGroup = "bulk" // commands that cannot run in a transaction
)

func isBulk(cmd *cobra.Command) bool {
	return cmd.GroupID == bulkGroup || cmd.HasParent() && cmd.Parent().GroupID == bulkGroup
}

// newRoot builds the command tree for one invocation.
func newRoot(c *invocation) *cobra.Command {
	root := &cobra.Command{
		Use:                "kvcli",
		Short:              "Command-line client for kvd",
		Long:               rootLong,
		SilenceUsage:       true,
		SilenceErrors:      true,
		DisableSuggestions: true, // explainUsage adds them
		PersistentPreRunE:  func(cmd *cobra.Command, args []string) error { return c.start(cmd, args) },
	}
	f := root.PersistentFlags()
	f.StringVar(&c.globals.target, "target", c.globals.target, "`HOST:PORT,...` addresses of one or more nodes of the cluster, or kvd://HOST:PORT,.../KEYSPACE?certs=DIR&token_file=FILE&cluster_id=ID (env KVD_TARGET)")
	f.Lookup("target").DefValue = c.globals.shownTarget()
	f.Func("cluster-id", "`ID` use only the cluster with this ID, which kvcli status prints (env KVD_CLUSTER_ID)", func(id string) error {
		c.globals.clusterID = id
		return nil
	})
	f.StringVar(&c.globals.certs, "certs", c.globals.certs, "`DIR` directory with the cluster's ca.crt and a user certificate, as created by kvd cert client (env KVD_CERTS)")
	c.globals.login.addFlags(root)
	f.StringVar(&c.globals.keyspace, "keyspace", c.globals.keyspace, "keyspace to use (default: the keyspace in --target, or \"default\")")
	f.DurationVar(&c.globals.timeout, "timeout", c.globals.timeout, "maximum time to wait for each response")
	f.StringVarP(&c.globals.format, "output", "o", c.globals.format, "`FORMAT` output format: "+
		strings.Join(output.Formats(), ", ")+" (default: table on a terminal, otherwise jsonl)")
	f.BoolVar(&c.globals.verbose, "verbose", c.globals.verbose, "log the client's activity to standard error")
	f.BoolVar(&c.globals.literal, "literal", c.globals.literal, "use keys and values unchanged, without interpreting quotes, tuples, @, -, 0x or b64:")
	f.BoolVar(&c.globals.notation, "notation", c.globals.notation, "interpret quotes, tuples, 0x, b64:, @FILE and - (standard input) in keys and values, as the prompt does")
	f.Bool("strict-args", true, "has no effect, because arguments are always checked strictly")
	f.Lookup("strict-args").Hidden = true
	c.mustCompleteBy(root, "keyspace", c.completeKeyspace)
	c.mustComplete(root, "output", output.Formats())
	root.SetFlagErrorFunc(flagError)
	root.CompletionOptions.DisableDefaultCmd = c.app.mode != modeOnce
	added := addFrequent(root, c)
	if !added {
		addCommands(root, c)
	}
	addHelp(root)
	acceptDays(root)
	return root
}

// addFrequent adds only the invocation's own command, if it is one that scripts repeat. Each line has a new
// tree, and building all commands takes longer than most requests. These commands refer to no others.
func addFrequent(root *cobra.Command, c *invocation) bool {
	type constructors map[string]func(*invocation) *cobra.Command
	if len(c.words) == 0 {
		return false
	}
	data := constructors{
		"put": newPut, "get": newGet, "del": newDel, "cas": newCas, "add": newAdd, "scan": newScan,
		"list": newList, "count": newCount, "history": newHistory, "ttl": newTTL, "renew": newRenew,
		"require": newRequire, "append": newAppend,
	}
	others := constructors{"begin": newBegin, "commit": newCommit, "version": newVersion}
	switch name := c.words[0]; {
	case data[name] != nil:
		addGroup(root, dataGroup, "", data[name](c))
	case others[name] != nil:
		root.AddCommand(others[name](c))
	}
	return root.HasSubCommands()
}

func addCommands(root *cobra.Command, c *invocation) {
	addGroup(root, dataGroup, "Keys and values:", newPut(c), newGet(c), newDel(c), newCas(c), newRequire(c),
		newEdit(c), newAdd(c), newScan(c), newList(c), newCount(c), newDu(c), newHistory(c),
		newAppend(c), newTTL(c), newRenew(c), newWatch(c))
	addGroup(root, "transactions", "Transactions (begin, commit, rollback and retry need a prompt or script):", newBegin(c), newCommit(c), newRollback(c), newRetry(c),
		newOutcome(c), newTxs(c), newLocks(c), newExplain(c))
	addGroup(root, "coordination", "Leases, locks and process groups:", newLease(c),
		newLock(c), newHolders(c), newElect(c), newJoin(c), newMembers(c))
	addGroup(root, "cluster", "Cluster administration:", newKeyspace(c), newUser(c), newStatus(c), newNodes(c),
		newPartitions(c), newLocate(c), newClients(c), newSlow(c), newHot(c), newEndHold(c),
		newCheck(c), newMoveLeader(c), newMoveReplica(c), newSplit(c), newMerge(c), newDrain(c),
		newDecommission(c), newOperators(c), newEvents(c))
	addGroup(root, bulkGroup, "Bulk operations:", newImport(c), newVerify(c), newExport(c),
		newBackup(c), newRestore(c), newUndo(c), newBench(c))
	root.AddCommand(newSource(c), newVersion(c))
	if c.app.mode == modeOnce {
		addLines(root, c)
	} else {
		addGroup(root, "lines", "In a prompt or script:", newUse(c), newExit())
	}
}

func addGroup(root *cobra.Command, id, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}

// addLines makes the root command start a prompt or run a script when no subcommand is given.
func addLines(root *cobra.Command, c *invocation) {
	keepGoing := addKeepGoing(root)
	version := root.Flags().Bool("version", false, "print the version of kvcli")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 || len(args) == 1 && args[0] != "-" { // cobra passes on the words after --
			return usage("the arguments %q are not a command: run kvcli --help to list the commands", args)
		}
		if *version {
			_, err := fmt.Fprintln(c.app.out, "kvcli", versionRecord()[0].Value)
			return err
		}
		c.app.defaults = c.globals
		if c.app.inTTY {
			return c.app.prompt(cmd.Context())
		}
		return c.app.script(cmd.Context(), interrupt.Reader(cmd.Context(), c.app.in), "", *keepGoing)
	}
}

// start validates the global flags before any command runs.
func (c *invocation) start(cmd *cobra.Command, args []string) error {
	if s := c.app.session; s != nil && isBulk(cmd) {
		return usage("this command cannot run in a transaction: commit or rollback (%s) first", s.Name())
	}
	c.globals.format = c.text(c.globals.format)
	format := c.globals.format
	if format == "" {
		format = string(output.JSONLines)
		if c.app.outTTY {
			format = string(output.Table)
		}
	}
	var err error
	if c.format, err = output.ParseFormat(format); err != nil {
		return err
	}
	if c.globals.timeout <= 0 {
		return usage("--timeout %v: must be greater than zero", c.globals.timeout)
	}
	c.started = true
	c.globals.explicit.note(cmd.Flags())
	c.app.setVerbose(c.globals.verbose)
	for _, word := range []*string{
		&c.globals.keyspace, &c.globals.target, &c.globals.clusterID, &c.globals.certs,
		&c.globals.login.file, &c.globals.login.etcdPasswordFile,
	} {
		*word = cmp.Or(c.text(*word), *word) // empty quotes must not select the default
	}
	line := commandLine{c, cmd, args}
	if line.has("notation") {
		if line.has("literal") {
			return usage("--literal and --notation are mutually exclusive")
		}
		c.globals.literal = false // a script's default
	}
	if c.app.mode == modeOnce { // a script or prompt reads its commands from standard input
		c.source.Stdin = interrupt.Reader(c.ctx, c.app.in)
	}
	c.screen = line.screenful()
	return line.check()
}

// exactly returns a validator that requires exactly the named arguments.
func exactly(names ...string) cobra.PositionalArgs { return between(len(names), names...) }

// between returns a validator that accepts the named arguments and requires at least least of them.
func between(least int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= least && len(args) <= len(names) {
			return nil
		}
		if len(names) == 0 && cmd.HasSubCommands() {
			return usage("unknown command %q%s", args[0], suggestion(cmd, args[0]))
		}
		if len(names) == 0 {
			return usage("expected no arguments, got %q", args)
		}
		return usage("expected %s, got %s", strings.Join(names, " "), plural(int64(len(args)), "argument"))
	}
}

// atLeastOne returns a validator that requires one or more of the named argument.
func atLeastOne(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error { return exactly(name)(cmd, args[:min(len(args), 1)]) }
}

// mustComplete registers fixed completion values for a flag. It panics if the flag does not exist.
func (c *invocation) mustComplete(cmd *cobra.Command, flag string, values []string) {
	c.mustCompleteBy(cmd, flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
}

func (c *invocation) mustCompleteBy(cmd *cobra.Command, flag string, complete cobra.CompletionFunc) {
	// Register only for tab completion, because cobra never frees completion functions and a script
	// builds a new command tree for each line.
	if !c.completing {
		return
	}
	if err := cmd.RegisterFlagCompletionFunc(flag, complete); err != nil {
		panic(err)
	}
}

func newUse(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:               "use KEYSPACE",
		Short:             "Switch to another keyspace for the following commands",
		Args:              exactly("KEYSPACE"),
		ValidArgsFunction: firstOnly(c.completeKeyspace),
		RunE: func(_ *cobra.Command, args []string) error {
			c.app.defaults.keyspace = c.text(args[0])
			return nil
		},
	}
}

func newExit() *cobra.Command {
	return &cobra.Command{
		Use:     "exit",
		Aliases: []string{"quit"},
		Short:   "Exit the prompt or script",
		Args:    exactly(),
		RunE:    func(*cobra.Command, []string) error { return shell.ErrExit },
	}
}
