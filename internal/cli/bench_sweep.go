package cli

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/kv"
)

func newBenchSweep(c *invocation) *cobra.Command {
	var flags benchFlags
	var sweep load.SweepOptions
	cmd := &cobra.Command{
		Use:   "sweep",
		Short: "Find the highest rate whose p99 latency is within a limit; exit code 1 if there is none",
		Long: `sweep loads the records once, and runs a workload of bench run at several rates. A rate holds if the cluster
keeps up, no operation fails, and the p99 latency from the scheduled start is at most --p99.

Without --rate, it starts at 1000 operations per second, doubles or halves that, and then narrows the limit
down to 5%. That takes about ten runs. Raise --workers if they could not keep rate × latency operations in flight.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.benchSweep(cmd, &flags, sweep) },
	}
	flags.addData(c, cmd)
	flags.addOperations(c, cmd)
	f := cmd.Flags()
	f.DurationVar(&sweep.P99, "p99", 0, "limit for the 99th percentile of the latency (required)")
	f.Float64SliceVar(&sweep.Rates, "rate", nil, "`N,...` try these operations per second instead of searching")
	f.DurationVar(&flags.options.Duration, "duration", 0, "length of the measured phase of each run (default 10s)")
	return cmd
}

func (c *invocation) benchSweep(cmd *cobra.Command, flags *benchFlags, sweep load.SweepOptions) error {
	o, err := c.benchOptions(cmd, flags)
	if err = cmp.Or(err, sweep.Validate(o)); err != nil {
		return err
	}
	target, err := c.claimedTarget(cmd.Context(), o)
	if err != nil {
		return err
	}
	sweep.Begin = func(o load.Options) { fmt.Fprintln(c.app.err, "planned:", load.Title(o)) }
	res, err := load.Sweep(cmd.Context(), target, o, sweep)
	if res == nil {
		return err
	}
	last := res.Steps[len(res.Steps)-1].Result
	c.warnOfChanges(cmd.Context(), target, last)
	c.note = plural(int64(len(res.Steps)), "run")
	saved := c.save(flags.jsonFile, res.WriteFile)
	if err = cmp.Or(c.document(res, res.WriteText), saved, err); err != nil {
		return err
	}
	// Some errors at a rate that is too high are an ordinary end of the search.
	failure := verdict(last)
	switch {
	case res.Rate == 0:
		return cmp.Or(failure, fmt.Errorf("no rate held a p99 of %v: raise --p99, or try a lower --rate", sweep.P99))
	case last.Total.Ops == 0 || kv.KindOf(failure) == kv.Denied:
		return failure
	}
	return nil
}
