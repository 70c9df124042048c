package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/bench"
	"github.com/kvd-db/kvd/bench/ycsb"
	"github.com/kvd-db/kvd/cmd/kvcli/charset"
	"github.com/kvd-db/kvd/kv"
)

// mixFlags holds the flags that derive a custom workload from a named workload or a workload file.
type mixFlags struct{ file, shares, distribution, scanLength string }

func (m *mixFlags) add(f *pflag.FlagSet) {
	f.StringVar(&m.file, "workload-file", "", "a workload `FILE` of YCSB in place of --workload; flags that are given win over it")
	f.StringVar(&m.shares, "mix", "", "`WEIGHTS` of operations, like read=80,update=15,scan=5; also insert and read_modify_write")
	f.StringVar(&m.distribution, "distribution", "", "how records are chosen: "+strings.Join(ycsb.Distributions(), " ")+" (default: as the workload does)")
	f.StringVar(&m.scanLength, "scan-length", "", "records of a scan: `N`, or MIN-MAX (default: as the workload has it)")
}

// apply updates o according to the flags.
func (m *mixFlags) apply(c *invocation, f *pflag.FlagSet, o *bench.Options) error {
	if m.file != "" {
		if err := m.read(c, f, o); err != nil {
			return usage("--workload-file %s: %s", m.file, kv.AsError(err).Message)
		}
	}
	if m.shares+m.distribution+m.scanLength == "" {
		return nil
	}
	mix, err := o.RecordMix()
	if err != nil {
		return usage("--mix, --distribution and --scan-length are for put, get, scan, ycsb-a..f and workload files, not for %q", o.Workload)
	}
	if m.shares != "" {
		if err := mix.ParseWeights(m.shares); err != nil {
			return usage("--mix: %v", err)
		}
	}
	if m.scanLength != "" {
		least, most, both := strings.Cut(m.scanLength, "-")
		if !both {
			most = least
		}
		var lowErr, highErr error
		mix.ScanMin, lowErr = strconv.Atoi(least)
		mix.ScanMax, highErr = strconv.Atoi(most)
		if lowErr != nil || highErr != nil || mix.Shares[ycsb.Scan] == 0 {
			return usage("--scan-length %q: it is N or MIN-MAX, for a workload that scans", m.scanLength)
		}
	}
	mix.Name, mix.Request = bench.WorkloadCustom, cmp.Or(ycsb.Distribution(m.distribution), mix.Request)
	o.Workload, o.Mix = bench.WorkloadCustom, &mix
	return nil
}

func (m *mixFlags) read(c *invocation, f *pflag.FlagSet, o *bench.Options) error {
	if f.Changed("workload") {
		return usage("it takes the place of --workload: give one of them")
	}
	in, closer, err := c.openInput(m.file)
	if err != nil {
		return err
	}
	defer closer()
	file, unused, err := bench.ReadWorkload(charset.Bytes(in))
	if err != nil {
		return err
	}
	if len(unused) > 0 {
		fmt.Fprintf(c.app.err, "these properties have no use here: %s\n", strings.Join(unused, " "))
	}
	o.Workload, o.Mix = file.Workload, file.Mix
	setUnlessFlagged(f, &o.Keys, file.Keys, "keys")
	setUnlessFlagged(f, &o.ValueBytes, file.ValueBytes, "value-bytes")
	setUnlessFlagged(f, &o.Workers, file.Workers, "workers")
	setUnlessFlagged(f, &o.Rate, file.Rate, "rate")
	setUnlessFlagged(f, &o.Ordered, file.Ordered, "ordered")
	setUnlessFlagged(f, &o.Duration, file.Duration, "duration")
	setUnlessFlagged(f, &o.Operations, file.Operations, "operations", "duration")
	return nil
}

// setUnlessFlagged sets option to a value from a workload file, unless the value is zero or one of
// the flags was set explicitly.
func setUnlessFlagged[T comparable](f *pflag.FlagSet, option *T, value T, flags ...string) {
	if !slices.ContainsFunc(flags, f.Changed) {
		*option = cmp.Or(value, *option)
	}
}
