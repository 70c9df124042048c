package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kvd-db/kvd/test/checkers/limits/chosen"
)

// checker says how to run one seed of a checker. {} stands for the seed.
type checker struct {
	name      string
	test      string // the directory of its test, or empty for the simulator
	env, args string
	scale     int64 // see limits.txt
}

var checkers = []checker{
	{name: "sim"},
	{name: "interleavings"},
	{name: "conformance", test: "test/checkers/conformance", args: "-test.run TestConformance$ -seed {}0 -seeds 4"},
	{name: "soak-engine", test: "test/checkers/engine", env: "KVD_SOAK=10s KVD_SOAK_SEED={}", args: "-test.run TestSoak$", scale: 128},
	{name: "mistakes", test: "test/checkers/mistakes", args: "-test.run TestMistakes$ -seed {}", scale: 128},
}

// findCheckers returns the checkers with the given names, or all if there are none.
func findCheckers(names []string) (selected []checker, err error) {
	if len(names) == 0 {
		return checkers, nil
	}
	for _, name := range names {
		i := slices.IndexFunc(checkers, func(c checker) bool { return c.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no checker %q: see `make help`", name)
		}
		selected = append(selected, checkers[i])
	}
	return selected, nil
}

var scenarios = sync.OnceValues(func() ([]string, error) {
	out, err := exec.Command(filepath.Join(*folder, "kvd"), "sim", "--list").Output()
	return strings.Fields(string(out)), err
})

func (c checker) job(seed uint64) (job, error) {
	words := func(text string) []string { return strings.Fields(strings.ReplaceAll(text, "{}", fmt.Sprint(seed))) }
	if c.test != "" {
		program := filepath.Join(*folder, filepath.Base(c.test)+".test")
		return job{c.name, c.test, append(words(c.env), "KVD_TEST_BINARIES="+*folder), program, words(c.args)}, nil
	}
	name := *scenario
	if name == "" {
		all, err := scenarios()
		if err != nil {
			return job{}, err
		}
		all = slices.DeleteFunc(slices.Clone(all), func(s string) bool {
			return strings.HasPrefix(s, "interleaved") != (c.name == "interleavings")
		})
		name = all[rand.New(rand.NewPCG(seed, 1)).IntN(len(all))]
	}
	return simulation(name, seed), nil
}

func simulation(scenario string, seed uint64) job {
	return job{scenario, ".", nil, filepath.Join(*folder, "kvd"), []string{"sim", "--seed", fmt.Sprint(seed), "--scenario", scenario}}
}

// job is the command that runs one seed.
type job struct {
	name, dir string
	env       []string
	program   string
	args      []string
}

// String returns the job as a shell command.
func (j job) String() string {
	words := slices.Concat([]string{"env", "-C", j.dir}, j.env, []string{j.program}, j.args)
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

// plainWord matches the words that need no quotes in a shell.
var plainWord = regexp.MustCompile(`^[\w./=:,+-]+$`)

// needed lists the limits that keep their production values in the scenarios with a given prefix, because
// those check the very benefit that the limit provides.
var needed = []struct{ scenarios, limit string }{
	{"live-", "partition.claimBytesMax"},         // a read without a claim is correct, but not fair
	{"returning", "internal/node.recentEntries"}, // a snapshot is correct, but the scenario allows none
	{"returning", "internal/node.recentSegments"},
	// The oracle proposes two entries a second under any load. If a sync takes half a second or more,
	// only pipelining lets the core's log keep up with messages of one entry.
	{"gray-disks", "replication.inflightMessagesDefault"},
	{"gray-election", "replication.inflightMessagesDefault"},
	// With a few small messages per round trip of 400 ms, a follower catches up too slowly for the final
	// comparison.
	{"distant", "replication.inflightMessagesDefault"},
	// These scenarios can have more than 32 requests between partitions in flight. An overloaded node
	// refuses some, and one retry takes longer than the scenarios allow for a transaction.
	{"live-additions", "internal/node.inboundMax"},
	{"live-additions", "internal/node.outboundMax"},
	{"live-turns", "internal/node.inboundMax"},
	{"live-turns", "internal/node.outboundMax"},
	{"live-wide", "internal/node.inboundMax"},
	{"live-wide", "internal/node.outboundMax"},
	{"live-", "internal/node.preparesAwaitedMax"},
	// Their 24 clients also exceed a partition's smallest limits for transactions and for add locks.
	{"live-additions", "partition.PreparedMaxDefault"},
	{"live-additions", "partition.holdersMax"},
	{"live-wide", "partition.PreparedMaxDefault"},
	{"live-wide", "partition.holdersMax"},
	// They must not queue for the oracle, or for a log that has one small message in flight.
	{"live-additions", "internal/core.TimestampWaitersMax"},
	{"live-additions", "replication.inflightMessagesDefault"},
	// With one order per tick, the last leader is elected just before the load begins. The first
	// transactions then spend their time on finding it.
	{"live-additions", "internal/core.ordersPerTickMax"},
	{"live-wide", "internal/core.ordersPerTickMax"},
	// A batch of timestamps takes two round trips between regions. Batches of one serve so few requests a
	// second that the clients miss the scenario's bounds on time.
	{"lasting-regions", "internal/node.timestampsPerBatchMax"},
	// The simulated clients of these scenarios send and renew their GC holds at the production intervals.
	{"held", "/retention"},
	{"time-steps", "/retention"},
}

// legal removes the values that the job's scenario does not allow.
func (j job) legal(values []string) []string {
	for _, n := range needed {
		if strings.HasPrefix(j.name, n.scenarios) {
			values = slices.DeleteFunc(values, func(v string) bool { return strings.HasPrefix(v, n.limit+"=") })
		}
	}
	return values
}

// jobTimeout ends a job that loops without progress, with the stacks of its goroutines. It is many
// times the duration of a seed.
const jobTimeout = 10 * time.Minute

// run runs the job with the given limits and planted bug, and returns its output.
func (j job) run(values []string, bug string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), jobTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, j.program, j.args...)
	cmd.Dir = j.dir
	cmd.Env = slices.Concat(os.Environ(), j.env, []string{chosen.Variable + "=" + strings.Join(values, " "), "PLANTED_BUG=" + bug})
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
	return cmd.CombinedOutput()
}
