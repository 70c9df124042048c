package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/cli/charset"
	"github.com/kvd-db/kvd/internal/load"
	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// mixFlags holds the flags that derive a custom workload from a named workload or a workload file.
type mixFlags struct{ file, shares, distribution, scanLength string }

func (m *mixFlags) add(f *pflag.FlagSet) {
	f.StringVar(&m.shares, "mix", "", "`WEIGHTS` relative frequency of each operation, such as read=80,update=15,scan=5; insert and read_modify_write are also accepted")
	f.StringVar(&m.distribution, "distribution", "", "distribution used to choose records: "+
		strings.Join(ycsb.Distributions(), " ")+" (default: the workload's own)")
	f.StringVar(&m.scanLength, "scan-length", "", "`N` records per scan, as a number or a range MIN-MAX (default: the workload's own)")
}

// apply sets the workload in o from --workload-file, --mix, --distribution and --scan-length.
func (m *mixFlags) apply(c *invocation, f *pflag.FlagSet, o *load.Options) error {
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
		return usage("--mix, --distribution and --scan-length apply only to put, get, scan, ycsb-a..f and workload files, not to %q", o.Workload)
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
			return usage("--scan-length %q: must be N or MIN-MAX, and the workload must include scans", m.scanLength)
		}
	}
	mix.Name = load.WorkloadCustom
	mix.Request = cmp.Or(ycsb.Distribution(m.distribution), mix.Request)
	o.Workload = load.WorkloadCustom
	o.Mix = &mix
	return nil
}

func (m *mixFlags) read(c *invocation, f *pflag.FlagSet, o *load.Options) error {
	if f.Changed("workload") {
		return usage("cannot be combined with --workload: pass only one of them")
	}
	in, closer, err := c.openInput(m.file)
	if err != nil {
		return err
	}
	defer closer()
	file, unused, err := load.ReadWorkload(charset.Bytes(in))
	if err != nil {
		return err
	}
	if len(unused) > 0 {
		fmt.Fprintf(c.app.err, "ignoring unsupported properties: %s\n", strings.Join(unused, " "))
	}
	o.Workload = file.Workload
	o.Mix = file.Mix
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
