package cli

import (
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/kvd-db/kvd/internal/cli/output"
	"github.com/kvd-db/kvd/kv"
)

// replicasFlag is the value of --replicas, or 0 without the flag.
type replicasFlag int

func (r *replicasFlag) add(f *pflag.FlagSet) {
	f.Var(r, "replicas", "`N` copies of each key: 3, or 5 to survive the loss of any two nodes; kvcli status shows when they exist")
}

func (r *replicasFlag) String() string { return strconv.Itoa(int(*r)) }

// Type implements pflag.Value.
func (*replicasFlag) Type() string { return "int" }

// Set implements pflag.Value.
func (r *replicasFlag) Set(s string) error {
	n, err := strconv.Atoi(s)
	if err != nil || kv.CheckReplicas(n) != nil {
		return errors.New("must be 3 or 5")
	}
	*r = replicasFlag(n)
	return nil
}

func (r *replicasFlag) fields() output.Record {
	if *r == 0 {
		return nil
	}
	return output.Record{{Name: "replicas", Value: int(*r)}}
}

// toleranceField lists the failures that users' keyspaces survive. A table has a line for each.
func toleranceField(st *kv.Status, f output.Format) output.Field {
	var lines output.Record
	var records []output.Record
	for _, t := range st.Tolerances() {
		if strings.HasPrefix(t.Keyspace, "_") { // internal keyspaces count as dependencies
			continue
		}
		lines = append(lines, output.Field{Name: t.Keyspace, Value: toleranceText(t)})
		records = append(records, output.Record{
			{Name: "name", Value: t.Keyspace},
			{Name: "replicas", Value: t.Replicas},
			{Name: "survives_failures", Value: t.Failures},
			{Name: "limited_by", Value: t.LimitedBy},
		})
	}
	if f == output.Table {
		return output.Field{Name: "keyspaces", Value: lines}
	}
	return output.Field{Name: "keyspaces", Value: records}
}

func toleranceText(t kv.Tolerance) string {
	text := "survives " + plural(int64(t.Failures), "node failure")
	if t.Failures < 0 {
		text = "has lost a quorum"
	}
	if t.LimitedBy != "" {
		text += ", limited by " + t.LimitedBy
	}
	return text + " (target: " + plural(int64(t.Replicas), "replica") + ")"
}
