package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

func newBench(c *invocation) *cobra.Command {
	cmd := &cobra.Command{Use: "bench", Short: "Run benchmarks against the cluster and compare their results", Args: exactly(), RunE: needSubcommand}
	cmd.AddCommand(newBenchLoad(c), newBenchRun(c), newBenchSweep(c), newBenchCompare(c))
	return cmd
}

// benchFlags holds the options of a benchmark run and the destinations of its result.
type benchFlags struct {
	options  load.Options
	mix      mixFlags
	noWarmup bool
	jsonFile string
	htmlFile string
	pids     []int
	device   string
}

// addData adds the flags that determine the records, which all commands that connect share.
func (b *benchFlags) addData(c *invocation, cmd *cobra.Command) {
	f, o := cmd.Flags(), &b.options
	f.StringVar(&o.Workload, "workload", "put", "workload to run: "+strings.Join(load.Workloads(), " "))
	f.IntVar(&o.Workers, "workers", 64, "maximum number of operations in flight")
	f.IntVar(&o.ValueBytes, "value-bytes", 100,
		fmt.Sprintf("size of each value in bytes, at least %d", load.ValueBytesMin))
	f.IntVar(&o.Keys, "keys", 0, "number of records (default 100000); for list-append, number of lists in use at a time (default 16)")
	f.BoolVar(&o.Ordered, "ordered", false, "for ycsb-* workloads, store keys in record order instead of hashing them, so that scans have an end key")
	f.IntVar(&o.Bank.Accounts, "accounts", 100, "for the bank workload, number of accounts")
	f.IntVar(&o.Orders.Warehouses, "warehouses", 1, "for the order-entry workload, number of warehouses")
	f.Float64Var(&o.Orders.Scale, "scale", 1, "for the order-entry workload, fraction of the 100,000 items and of the 3,000 customers per district")
	f.StringVar(&b.mix.file, "workload-file", "", "`FILE` use this YCSB workload file instead of --workload; explicit flags override the file")
	c.mustComplete(cmd, "workload", load.Workloads())
}

// addOperations adds the flags that run and sweep share.
func (b *benchFlags) addOperations(c *invocation, cmd *cobra.Command) {
	f, o := cmd.Flags(), &b.options
	b.mix.add(f)
	c.mustComplete(cmd, "distribution", ycsb.Distributions())
	f.DurationVar(&o.Warmup, "warmup", 0, "length of the unmeasured warm-up phase (default: a tenth of --duration, at most 10s)")
	f.BoolVar(&b.noWarmup, "no-warmup", false, "skip the warm-up and measure from the start")
	f.BoolVar(&o.Poisson, "poisson", false, "in an open loop, use Poisson arrivals that average --rate")
	f.Uint64Var(&o.Seed, "seed", 1, "random seed for the choice of operations")
	f.BoolVar(&o.SkipLoad, "skip-load", false, "do not load the records, because bench load or an earlier run left them in place")
	f.DurationVar(&o.Bank.StaleBy, "audit-stale", time.Second, "for the bank workload, staleness of every second audit; a negative value disables stale audits")
	f.IntVar(&o.Tx.Keys, "tx-keys", 0, "for the tx workload, keys per transaction (default 2); for list-append, maximum operations per transaction (default 4)")
	f.Float64Var(&o.Tx.Reads, "tx-reads", 0, "for the tx workload, fraction of keys that are read but not written (1 uses snapshots); for list-append, fraction of operations that are reads (default 0.5)")
	f.Float64Var(&o.Tx.Cross, "tx-cross", 0, "for the tx workload, fraction of transactions that spread over all partitions instead of staying in one; -1 picks keys regardless of partition")
	f.StringVar(&o.Tx.Hot, "tx-hot", "", "`N` for the tx workload, create contention by using only this many records; zipf picks among all records with a zipfian distribution")
	f.StringVar(&b.jsonFile, "json", "", "`FILE` write the full result as JSON to this file")
	f.IntSliceVar(&b.pids, "server-pids", nil, "measure the CPU time of the processes with these IDs")
	f.StringVar(&b.device, "device", "", "`NAME` measure the bytes written to this block device, given by its name or by a directory on it")
}

func newBenchRun(c *invocation) *cobra.Command {
	var flags benchFlags
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run a workload and validate its reads; exit code 1 if the run is FAILED or INVALID",
		Long: `run executes a workload and validates everything that it reads. A wrong value, a wrong sum or an
impossible history makes the run INVALID. It is FAILED if more than 1% of its operations fail, or all of
one kind. Both exit with code 1. An open loop that falls behind its schedule is SATURATED.

Workloads:
  put, get, scan, ycsb-a..f  operate on single records; the read-modify-writes of ycsb-f are transactions
  bank                       transfers money between accounts while audits read all accounts
  tx                         runs transactions over --tx-keys records
  list-append                reads lists and appends to them, then checks the whole history
                             (at most half a million transactions)
  order-entry                runs five transactions modeled on TPC-C, without think times, then checks
                             its consistency conditions; this is not an audited TPC-C result

The latency of a transaction includes all its attempts. Attempts and aborts are counted separately
from operations.

The benchmark writes keys that consist of "user" or "account" and a number, and keys under "list/"
or "order-entry/". They remain after the run, for use with --skip-load. If one of these keys holds
data that no benchmark wrote, the run changes nothing and exits with code 4. It is best to use a
dedicated keyspace.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.benchRun(cmd, &flags)
		},
	}
	flags.addData(c, cmd)
	flags.addOperations(c, cmd)
	f := cmd.Flags()
	f.IntVar(&flags.options.Operations, "operations", 0, "`N` stop after this many measured operations")
	f.DurationVar(&flags.options.Duration, "duration", 0, "length of the measured phase, after which the pending operations finish (default 30s; with --operations, at most 1h and no warm-up)")
	f.Float64Var(&flags.options.Rate, "rate", 0, "run an open loop at this many operations per second, timing each from its scheduled start; 0 runs a closed loop")
	f.StringVar(&flags.htmlFile, "html", "", "`FILE` write an HTML report to this file")
	return cmd
}

// benchOptions returns the options of a command after checking them.
func (c *invocation) benchOptions(cmd *cobra.Command, flags *benchFlags) (load.Options, error) {
	o := flags.options
	if err := flags.mix.apply(c, cmd.Flags(), &o); err != nil {
		return o, err
	}
	if flags.noWarmup || cmd.Flags().Changed("warmup") && o.Warmup == 0 {
		o.Warmup = -1
	}
	o.OpTimeout = c.globals.timeout
	o.Observe = load.Observe{
		PIDs: flags.pids, Device: flags.device, Command: withoutToken(c.app.args),
		Progress: func(p load.Progress) { fmt.Fprintln(c.app.err, p) },
		Loading:  func(records int64) { fmt.Fprintln(c.app.err, "loading:", plural(records, "record")) },
	}
	if err := o.WithDefaults().Validate(); err != nil {
		return o, err
	}
	if err := checkWorkloadFlags(cmd.Flags(), o.Workload); err != nil {
		return o, err
	}
	return o, o.Observe.Check()
}

// benchTarget connects to the selected keyspace.
func (c *invocation) benchTarget(ctx context.Context) (*benchTarget, error) {
	ctx, cancel := c.within(ctx)
	defer cancel()
	db, err := pinnedClient(ctx, c)
	if err != nil {
		return nil, cause(ctx, err)
	}
	target, err := newBenchTarget(ctx, db, c.globals.target, db.Keyspace())
	return target, cause(ctx, err)
}

// claimedTarget returns a target in which the workload overwrites no other data.
func (c *invocation) claimedTarget(ctx context.Context, o load.Options) (*benchTarget, error) {
	target, err := c.benchTarget(ctx)
	if err != nil {
		return nil, err
	}
	return target, load.Claim(ctx, target, o)
}

func (c *invocation) benchRun(cmd *cobra.Command, flags *benchFlags) error {
	o, err := c.benchOptions(cmd, flags)
	if err != nil {
		return err
	}
	target, err := c.claimedTarget(cmd.Context(), o)
	if err != nil {
		return err
	}
	fmt.Fprintln(c.app.err, "planned:", load.Title(o))
	res, err := load.Run(cmd.Context(), target, o)
	if res == nil {
		return err
	}
	c.warnOfChanges(cmd.Context(), target, res)
	c.note = plural(res.Total.Ops, "operation")
	// An output that fails must not keep the result from the others.
	saved := errors.Join(c.save(flags.jsonFile, res.WriteFile), c.save(flags.htmlFile, res.WriteHTML))
	return cmp.Or(c.document(res, res.WriteText), saved, err, verdict(res))
}

// save writes a file, unless its flag was omitted.
func (c *invocation) save(file string, write func(path string) error) error {
	if file == "" {
		return nil
	}
	return write(c.text(file))
}

// warnOfChanges adds a warning if a result's description of the cluster, which is from before the
// load phase, no longer holds.
func (c *invocation) warnOfChanges(ctx context.Context, before *benchTarget, res *load.Result) {
	if res.Total.Ops == 0 {
		return
	}
	after, err := c.benchTarget(ctx)
	if err != nil {
		return
	}
	for _, name := range []string{"nodes", "partitions", "replicas"} {
		if was, is := before.description.Facts[name], after.description.Facts[name]; was != is {
			res.Warnings = append(res.Warnings, fmt.Sprintf("the number of %s has changed from %s to %s since the start", name, was, is))
		}
	}
}

// verdict returns an error if the run is INVALID or FAILED, or if the user lacked permission for some
// of its operations.
func verdict(res *load.Result) error {
	if res.Verdict == load.VerdictInvalid {
		why := res.ViolationExamples[0]
		if res.Violations > 1 {
			why += fmt.Sprintf(" (the first of %s)", plural(res.Violations, "violation"))
		}
		return kv.Errorf(kv.Corruption, "the run is INVALID: %s", why)
	}
	for _, e := range res.Errors {
		if e.Kind == kv.Denied.String() {
			return kv.Errorf(kv.Denied, "%s of kind %s denied: the user needs grants for the workload's keys in this keyspace", plural(e.Count, "operation"), e.Operation)
		}
	}
	switch {
	case res.Verdict != load.VerdictFailed:
		return nil
	case res.Total.Errors == 0:
		return fmt.Errorf("the run FAILED: %s: raise --duration or --rate", res.Failure())
	}
	return fmt.Errorf("the run FAILED: %s, most often with the error %q", res.Failure(), res.Errors[0].Kind)
}

// workloadFlags maps each workload-specific flag to a function that reports whether a workload uses
// it.
var workloadFlags = map[string]func(workload string) bool{
	"accounts":    func(w string) bool { return w == "bank" },
	"audit-stale": func(w string) bool { return w == "bank" },
	"keys":        func(w string) bool { return w != "bank" && w != "order-entry" },
	"value-bytes": func(w string) bool { return w != "bank" && w != "order-entry" && w != "list-append" },
	"warehouses":  func(w string) bool { return w == "order-entry" },
	"scale":       func(w string) bool { return w == "order-entry" },
	"ordered":     func(w string) bool { return strings.HasPrefix(w, "ycsb-") || w == load.WorkloadCustom },
	"tx-keys":     func(w string) bool { return w == "tx" || w == "list-append" },
	"tx-reads":    func(w string) bool { return w == "tx" || w == "list-append" },
	"tx-cross":    func(w string) bool { return w == "tx" },
	"tx-hot":      func(w string) bool { return w == "tx" },
}

// checkWorkloadFlags rejects an explicit zero that would be mistaken for the default, and
// flags that the workload ignores. Call it after validating the options, so that an unknown workload
// is reported as such.
func checkWorkloadFlags(f *pflag.FlagSet, workload string) (err error) {
	f.Visit(func(x *pflag.Flag) {
		if used := workloadFlags[x.Name]; used != nil && !used(workload) {
			err = usage("--%s has no effect on the workload %s", x.Name, workload)
			return
		}
		none := x.Value.String() == "0" || x.Value.String() == "0s"
		switch x.Name {
		case "workers", "value-bytes", "keys", "duration", "accounts", "audit-stale",
			"tx-keys", "seed", "warehouses", "scale":
		case "tx-reads":
			none = none && workload == "list-append"
		default:
			return
		}
		if none && err == nil {
			err = usage("--%s %s: must be greater than zero; omit the flag to use the default", x.Name, x.Value)
		}
	})
	return err
}

func newBenchCompare(c *invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "compare A.json B.json",
		Short: "Compare two benchmark results and print their ratios",
		Args:  exactly("A.json", "B.json"),
		RunE: func(_ *cobra.Command, args []string) error {
			a, err := load.ReadFile(c.text(args[0]))
			if err != nil {
				return usage("%v", err)
			}
			b, err := load.ReadFile(c.text(args[1]))
			if err != nil {
				return usage("%v", err)
			}
			compared := load.Compare(a, b)
			return c.document(compared, func(w io.Writer) error {
				var text bytes.Buffer // it quotes the files
				_ = compared.WriteText(&text)
				_, err := w.Write(output.Harmless(text.Bytes()))
				return err
			})
		},
	}
}
