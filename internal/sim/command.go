package sim

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/invariant"
	"github.com/kvd-db/kvd/kv"
)

// ErrViolation is returned by the command when a check fails. It results in exit code 1.
var ErrViolation = errors.New("a simulator check failed: see the report above")

// gcPercent lets the heap grow to several times the live data. A World has little live data, and
// most of its allocations are short-lived.
const gcPercent = 400

// spendMemory makes the garbage collector run less often, unless GOGC is set.
func spendMemory() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
}

// flags holds the command-line options.
type flags struct {
	seed, seeds uint64
	duration    time.Duration
	nodes       int
	loops       int
	scenario    string
	workload    string
	mutant      string
	trace       string
	list        bool
	describe    bool
}

// Command returns the `kvd sim` command. Its standard output depends only on its arguments.
func Command() *cobra.Command {
	var f flags
	c := &cobra.Command{
		Use:     "sim",
		Example: "  kvd sim --seed 1 --seeds 20 --duration 60s",
		Short:   "Simulate a whole cluster deterministically in one process",
		Long: "Run a whole cluster in one process on virtual time. The nodes run the production code with a simulated network, disks and clocks.\n" +
			"The same seed always prints the same digest. To investigate a failure, run its seed again with --trace.\n\nScenarios: " + strings.Join(Names(), ", ") + ".",
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.describe && !f.list {
				return f.describeScenarios(cmd.OutOrStdout(), cmd.Flags().Changed("scenario"))
			}
			return f.run(cmd.OutOrStdout())
		},
		// This also applies to the subcommand `mutants`.
		PersistentPreRun: func(*cobra.Command, []string) { spendMemory() },
	}
	p := c.Flags()
	p.Uint64Var(&f.seed, "seed", 1, "seed of the first run")
	p.Uint64Var(&f.seeds, "seeds", 1, "number of consecutive seeds to run")
	p.DurationVar(&f.duration, "duration", 0, "simulated time during which faults are injected (default: set by the scenario)")
	p.IntVar(&f.nodes, "nodes", 0, "number of nodes in the cluster (default: set by the scenario, usually 3)")
	p.IntVar(&f.loops, "loops", 0, "maximum number of event loops per node; each start of a node picks a random number up to it (default: set by the scenario, usually 1)")
	p.StringVar(&f.scenario, "scenario", "general", "scenario to run, which determines the injected faults")
	p.StringVar(&f.workload, "workload", "", "name of a single workload to run (default: the scenario's mix)")
	p.StringVar(&f.mutant, "mutant", "", "name of a planted bug to enable (requires bin/kvd-mutants)")
	p.StringVar(&f.trace, "trace", "", "file to which every simulated event is written")
	p.BoolVar(&f.list, "list", false, "only print the names of the scenarios")
	p.BoolVar(&f.describe, "describe", false, "only print the scenarios with their descriptions, or the one given with --scenario")
	c.AddCommand(mutantsCommand())
	return c
}

func mutantsCommand() *cobra.Command {
	var seed uint64
	var list bool
	c := &cobra.Command{
		Use:           "mutants [NAME...]",
		Example:       "  kvd-mutants sim mutants --list",
		Short:         "Plant each known bug in turn and check that the simulator detects it",
		Long:          "Plant each known bug in turn and check that the simulator detects it, printing one line per bug. This requires bin/kvd-mutants, which `make mutants` builds.",
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, names []string) error {
			if list {
				for _, m := range Mutants() {
					fmt.Fprintln(cmd.OutOrStdout(), m.Mutant)
				}
				return nil
			}
			ok, err := HuntAll(cmd.OutOrStdout(), names, seed)
			if err == nil && !ok {
				err = ErrViolation
			}
			return err
		},
	}
	c.Flags().Uint64Var(&seed, "seed", 1, "first seed to try for each planted bug")
	c.Flags().BoolVar(&list, "list", false, "only print the names of the planted bugs, so that several processes can divide them up (a process runs one bug at a time)")
	return c
}

// config validates the flags and converts them to a Config.
func (f *flags) config() (Config, error) {
	c := Config{
		Scenario: Find(f.scenario), Duration: f.duration, Nodes: f.nodes,
		LoopsMax: f.loops, Workload: f.workload, mutant: f.mutant,
	}
	switch {
	case c.Scenario == nil:
		return c, kv.Errorf(kv.Invalid, "scenario %q is not known: choose one of %s",
			f.scenario, strings.Join(Names(), ", "))
	case f.nodes != 0 && (f.nodes < 1 || f.nodes > nodesMax):
		return c, kv.LimitError("the number of simulated nodes", nodesMax, int64(f.nodes), "choose 1 to 15")
	case f.loops < 0 || f.loops > kv.LoopsMax:
		return c, kv.LimitError("the number of loops", kv.LoopsMax, int64(f.loops),
			"choose 1 to 64, or 0 for the scenario's")
	case f.duration < 0:
		return c, kv.Errorf(kv.Invalid, "the duration is %s: choose one above 0", f.duration)
	case f.mutant != "" && !invariant.MutantsBuilt:
		return c, kv.Errorf(kv.Invalid, "this binary has no planted bugs: run `make mutants` and use bin/kvd-mutants")
	}
	if f.mutant == "" {
		return c, nil
	}
	if _, ok := FindMutant(f.mutant); !ok {
		return c, kv.Errorf(kv.Invalid, "mutant %q is not known", f.mutant)
	}
	return c, nil
}

const nodesMax = 15

// describeScenarios prints the name and description of each scenario that --list prints, or of the
// chosen scenario only.
func (f *flags) describeScenarios(out io.Writer, chosen bool) error {
	all := runnableScenarios()
	if chosen {
		c, err := f.config()
		if err != nil {
			return err
		}
		all = []*Scenario{c.Scenario}
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, c := range all {
		fmt.Fprintf(table, "%s\t%s\n", c.Name, c.About)
	}
	return table.Flush()
}

// run runs each seed and prints its report.
func (f *flags) run(out io.Writer) (err error) {
	if f.list {
		_, err := fmt.Fprintln(out, strings.Join(Names(), "\n"))
		return err
	}
	c, err := f.config()
	if err != nil {
		return err
	}
	if f.trace != "" {
		file, err := os.Create(f.trace)
		if err != nil {
			return kv.Errorf(kv.Invalid, "the trace cannot be written: %v", err)
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		c.Trace = file
	}
	if f.mutant != "" {
		invariant.Plant(invariant.Mutant(f.mutant))
		defer invariant.Plant("")
	}
	c.Seed = f.seed
	return runSeeds(out, c, f.seeds)
}

// runSeeds runs and reports consecutive seeds, starting at c.Seed.
func runSeeds(out io.Writer, c Config, seeds uint64) error {
	first, broken := c.Seed, false
	for i := range seeds {
		c.Seed = first + i
		r, err := Run(c)
		if err != nil {
			return err
		}
		if r.Violation != nil {
			broken = true
			if r, err = explainFailure(c, r); err != nil {
				return err
			}
		}
		if _, err := io.WriteString(out, report(c, r)); err != nil {
			return err
		}
	}
	if broken {
		return ErrViolation
	}
	return nil
}

// namedCommit matches a commit in the text of a violation, with as much of its ID as the trace has.
var namedCommit = regexp.MustCompile(`commit ([0-9a-f]{8})`)

const (
	storyCommitsMax = 3     // commits whose events are in the report of a failure
	storyAftermath  = 2 * s // a write is often lost in a fault or an election that follows it
)

// storyTopics selects the events for the report of a violation: the faults and elections, the
// commits that it names, and the requests for its key. Checks of the history run long after the
// operations that they reject, so the report leaves out the rest of the run.
func storyTopics(v *Violation) []topic {
	faults := topic{words: []string{
		"crashes", "starts", "cut ", "slow ", "pauses", "transfer", "leads", "hangs", "faulty", "VIOLATION",
		"one sync in", "is full for", "flips", "stands still for", "breaks", "route ", "faults last",
	}}
	if v.evidenceEnd != 0 {
		faults.end = v.evidenceEnd + storyAftermath
	}
	topics := []topic{faults}
	for _, m := range namedCommit.FindAllStringSubmatch(v.Text, storyCommitsMax) {
		topics = append(topics, topic{words: []string{m[1]}})
	}
	if key := printableKey(v.Key); key != "" {
		// A follower that catches up would fill the topic with old writes.
		topics = append(topics, topic{words: []string{key}, except: " logs ", end: v.evidenceEnd})
	}
	return topics
}

// explainFailure reruns a failed seed to collect the events that led to the failure.
func explainFailure(c Config, r *Result) (*Result, error) {
	c.Trace = nil
	c.story = storyTopics(r.Violation)
	again, err := Run(c)
	if err != nil {
		return nil, err
	}
	if again.Violation == nil {
		again.Violation = r.Violation
	}
	if again.Digest != r.Digest {
		again.Violation.Text += fmt.Sprintf("\nthe second run of this seed differs (digest %016x, previously %016x): the simulation is not deterministic", again.Digest, r.Digest)
	}
	return again, nil
}

// printableKey strips the keyspace prefix from a full key.
func printableKey(k string) string {
	if len(k) > kv.KeyspacePrefixBytes {
		return k[kv.KeyspacePrefixBytes:]
	}
	return k
}

// report formats the result of one seed.
func report(c Config, r *Result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d scenario %s digest %016x simulated %s events %d operations %d", c.Seed, c.Scenario.Name, r.Digest, r.Simulated.Round(time.Millisecond), r.Events, r.Ops)
	names := make([]string, 0, len(r.Counts))
	for n := range r.Counts {
		names = append(names, n)
	}
	slices.Sort(names)
	for _, n := range names {
		fmt.Fprintf(&b, ", %s %d", n, r.Counts[n])
	}
	b.WriteByte('\n')
	if r.Violation == nil {
		return b.String()
	}
	for _, l := range r.Story {
		fmt.Fprintf(&b, "    %s\n", l)
	}
	fmt.Fprintf(&b, "VIOLATION %s\n", r.Violation)
	fmt.Fprintf(&b, "run it again: %s --trace FILE\n", commandLine(c))
	return b.String()
}

// commandLine returns the command that repeats a run, with every flag that affects it.
func commandLine(c Config) string {
	line := "kvd sim"
	if c.mutant != "" {
		line = "bin/kvd-mutants sim --mutant " + c.mutant
	}
	line += fmt.Sprintf(" --scenario %s --seed %d", c.Scenario.Name, c.Seed)
	if c.Duration != 0 {
		line += fmt.Sprintf(" --duration %s", c.Duration)
	}
	if c.Nodes != 0 {
		line += fmt.Sprintf(" --nodes %d", c.Nodes)
	}
	if c.LoopsMax != 0 {
		line += fmt.Sprintf(" --loops %d", c.LoopsMax)
	}
	if c.Workload != "" {
		line += " --workload " + c.Workload
	}
	return line
}
